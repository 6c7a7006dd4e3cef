"""Lists the areas of the interface."""

from functools import cache
from pathlib import Path

from .area import RELEASED, Area
from .command_line import Commands, Environment, Settings, Shell
from .deployment import Deployment
from .python_api import Python
from .responses import CommandJson, Http, Metrics, OpenApi
from .rust_api import Crate, Workspace


def areas(folder: Path, workspace: Workspace, is_recording: bool) -> list[Area]:
    # Started by the first area that needs it.
    servers = cache(lambda: Deployment(folder))
    libraries = {file.stem for file in RELEASED.glob("rust/*.txt")} | set(workspace.build.libraries if is_recording else ())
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
        *(Crate(name, workspace) for name in sorted(libraries)),
    ]
