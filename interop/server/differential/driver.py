"""Provides the servers of the program in src/, and runs it with any options, for example to replay a failure:

interop/run differential driver fuzz --seed 7 --requests 6000
interop/run differential driver checklist --only 29.055
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence

from harness.control import Control
from harness.ensemble import SETTINGS, Ensemble
from harness.server import ORACLE, REPO, Server

DRIVER = os.path.join(os.environ.get("CARGO_TARGET_DIR", f"{REPO}/target"), "checked/zooid-differential")
FLAGS = ["-Xmx512m", f"-Dlogback.configurationFile={ORACLE}/logback.xml"]
"""Java logs only warnings."""
MEMBER_SETTINGS = dict.fromkeys(SETTINGS) | {"initLimit": 150, "syncLimit": 100, "fastFailover": "false"}
"""With `fastFailover`, resuming a session consumes a zxid, which it does not in Apache ZooKeeper."""
LOG_LINES = 40


def parse_options(options: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """Separates `KEY=VALUE` settings from `-D` properties."""
    properties = [option for option in options if option.startswith("-D")]
    return dict(option.split("=", 1) for option in options if option not in properties), properties


class DriverControl(Control):
    def __init__(self, folder: str) -> None:
        super().__init__()
        self.folder = folder

    def do_standalone(self, kind: str, *options: str) -> str:
        settings, properties = parse_options(options)
        server = Server(tempfile.mkdtemp(dir=self.folder), kind, settings, properties=properties, flags=FLAGS)
        port = self.add(server)
        server.start().wait_ready()
        return port

    def do_ensemble(self, kinds: str, *options: str) -> str:
        settings, properties = parse_options(options)
        folder = tempfile.mkdtemp(dir=self.folder)
        ensemble = Ensemble(kinds, folder, MEMBER_SETTINGS | settings, properties=properties, flags=FLAGS)
        ports = self.add(*ensemble.members)
        ensemble.begin()
        return ports

    def do_log(self, port: str) -> str:
        """Returns the end of the log of a server that has exited, or of a member, which may have left its ensemble."""
        server = self.servers[port]
        return "\n".join(server.log().splitlines()[-LOG_LINES:]) if server.sid or server.ended() else ""

    def do_discard(self, port: str) -> None:
        server = self.servers.pop(port)
        server.kill()
        shutil.rmtree(server.data)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work, DriverControl(work) as control:
        sys.exit(subprocess.call([DRIVER, *sys.argv[1:]], env=os.environ | control.env))
