"""An ensemble of three under load that archives to a storage which fails, and whose processes are killed at random."""

import json
import os
import random
import time
from contextlib import ExitStack
from typing import Any

from harness.ensemble import Ensemble
from harness.expect import eventually, require

from .faults import Door
from .storage import BUCKET, Storage, environment, replace_environment
from .writers import Load

INTERVAL_S = 1
"""Between two additions to the archive."""


class World:
    """The ensemble, its clients, the storage and the proxy that injects faults."""

    def __init__(self, folder: str, seed: int) -> None:
        self.folder, self.seed = folder, seed
        self.random = random.Random(seed)
        self.storage = Storage(os.path.join(folder, "storage"))
        self.place = f"s3://{BUCKET}/ensemble"
        self.ensemble = Ensemble("zzz", folder)
        self.members = self.ensemble.members
        self.killed: list[str] = []

    def begin(self, cleanup: ExitStack) -> None:
        cleanup.callback(self.storage.kill)
        self.storage.start()
        self.door = Door(self.storage.port, self.seed)
        cleanup.callback(self.door.shutdown)
        self.env = environment(self.door.port)
        for member in self.members:
            replace_environment(member, self.env)
            member.settings.update({"backup.place": self.place, "backup.intervalInSeconds": str(INTERVAL_S),
                                    "snapCount": "20000", "maxSessionTimeout": "20000"})
        cleanup.enter_context(self.ensemble)
        self.load = cleanup.enter_context(Load(self.ports, self.seed))

    def ports(self) -> list[int]:
        return [member.port for member in self.members if member.process]

    def mark(self) -> dict[str, Any]:
        """The newest checkpoint of all timelines."""
        newest = {name.split("/")[2]: name for name in reversed(self.storage.names("ensemble/checkpoints-2/"))}
        marks = [json.loads(self.storage.get(name)) for name in newest.values()]
        return max(marks, key=lambda mark: mark["time_ms"], default={})

    def archived(self) -> int:
        """The last transaction that can be restored."""
        return int(self.mark().get("zxid", "0"), 16)

    def catches_up(self) -> None:
        """Waits until all that is written now is archived."""
        now = max(member.zxid() for member in self.members if member.process)
        eventually(lambda: self.archived() >= now, lambda: f"0x{now:x} is archived: {self.mark()}")

    def writes(self, count: int) -> None:
        """Waits for so many more."""
        end = self.load.count() + count
        eventually(lambda: self.load.count() >= end, lambda: f"writes go on: {self.ensemble.state()}")

    def kill_archiver(self) -> None:
        """The member that archives, which comes back when another one does its work."""
        sid = self.mark()["member"]
        victim = next(member for member in self.members if str(member.sid) == str(sid))
        victim.kill()
        self.killed.append(f"member {sid}")
        eventually(lambda: self.mark()["member"] != sid, lambda: f"another member archives than {sid}: {self.mark()}")
        self.ensemble.start(victim)
        self.ensemble.wait_ready()

    def kill_storage(self) -> None:
        self.storage.kill()
        self.killed.append("storage")
        self.writes(self.random.randrange(1000, 5000))
        self.storage.start()

    def lose_all(self) -> float:
        """Kills every member at the same time; returns when."""
        at = time.time()
        for member in self.members:
            member.child.kill()
        for member in self.members:
            member.kill()
        return at

    def revive(self) -> None:
        """All come back on their own data, so that each has what was committed, and nothing else."""
        # Not `begin`, which waits for the last member to lead: they were killed under load, and another may have more.
        self.ensemble.start()
        self.ensemble.wait_ready()
        self.ensemble.wait_in_sync()
        for member in self.members:
            require(member.stop() == 0, f"{member!r} does not end well")
