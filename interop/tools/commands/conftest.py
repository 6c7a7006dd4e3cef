from harness.hosts.fixtures import bridge, deploy

__all__ = ["bridge", "deploy"]
