from harness.hosts.fixtures import bridge, deploy, package, site

__all__ = ["bridge", "deploy", "package", "site"]
