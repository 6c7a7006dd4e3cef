"""The standalone servers of the client libraries' suites."""

import tempfile

from harness.server import Server, Settings


def standalone(folder: str, settings: Settings | None = None) -> Server:
    """Creates a server in a new subdirectory. It supports TTL nodes, and deletes expired nodes promptly."""
    properties = ["-Dzookeeper.extendedTypesEnabled=true", "-Dznode.container.checkIntervalMs=200"]
    return Server(tempfile.mkdtemp(dir=folder, prefix="server-"), settings=settings, properties=properties, flags=["-Xmx512m"])
