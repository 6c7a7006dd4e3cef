from harness.hosts.fixtures import package, reference

__all__ = ["package", "reference"]
