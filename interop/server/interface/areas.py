"""Lists the areas of the interface."""

from functools import cache
from pathlib import Path

from .area import Area
from .command_line import Commands, Environment, Settings, Shell
from .deployment import Deployment
from .python_api import Python
from .responses import CommandJson, Http, Metrics, OpenApi


def areas(folder: Path) -> list[Area]:
    # Started by the first area that needs it.
    servers = cache(lambda: Deployment(folder))
    return [
        Commands(),
        Settings(folder),
        Environment(),
        Http(servers),
        OpenApi(servers),
        CommandJson(servers),
        Metrics(servers),
        Shell(servers),
        Python(servers),
    ]
