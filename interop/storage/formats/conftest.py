from harness.hosts.fixtures import bridge

__all__ = ["bridge"]
