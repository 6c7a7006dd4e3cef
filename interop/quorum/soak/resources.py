"""Checks that memory, descriptors and files stay within a fixed allowance, however long the run is."""

import os
import re
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from harness.process import Process

from .deployment import Deployment
from .host import Host
from .volume import MIB

MEMORY_ALLOWANCE = 16 * MIB
CACHE_BYTES_PER_CHANGE, MAX_CACHE_BYTES = 2048, 96 * MIB
"""The change stream's buffer and the learners' cache grow up to the sizes in docs/reference/limits.md."""
DESCRIPTOR_ALLOWANCE = 32
"""Covers the leader's role, two more peers, and all clients on one member."""
MAX_FILES_OF_A_KIND = 3
PURGE_INTERVAL_S = 3600


def memory(process: Process) -> int:
    return int(Path(f"/proc/{process.child.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) * 1024


def descriptors(process: Process) -> int:
    return len(os.listdir(f"/proc/{process.child.pid}/fd"))


def program(process: Process) -> str:
    """Servers share a baseline, so that neither a restart nor a new host resets it."""
    return "server" if isinstance(process, Host) else repr(process)


class Baseline:
    """The use before the first round."""

    def __init__(self, processes: list[Process]) -> None:
        self._memory = {program(one): memory(one) for one in sorted(processes, key=memory)}
        self._descriptors = {program(one): descriptors(one) for one in sorted(processes, key=descriptors)}

    def memory_creep(self, processes: list[Process], changes: int) -> Iterator[str]:
        for process in processes:
            caches = min(changes * CACHE_BYTES_PER_CHANGE, MAX_CACHE_BYTES) if isinstance(process, Host) else 0
            if (used := memory(process)) > (first := self._memory[program(process)]) + MEMORY_ALLOWANCE + caches:
                yield f"{process} uses {used // MIB} MiB, up from {first // MIB}"

    def descriptor_creep(self, processes: list[Process]) -> Iterator[str]:
        for process in processes:
            if (used := descriptors(process)) > (first := self._descriptors[program(process)]) + DESCRIPTOR_ALLOWANCE:
                yield f"{process} has {used} descriptors, up from {first}"


def file_creep(site: Deployment) -> Iterator[str]:
    for host in site.servers:
        for folder in host.conf, host.data, host.data / "version-2":
            kinds = Counter(re.sub(r"\b[0-9a-f]+\b|\d+", "N", name) for name in os.listdir(folder))
            for kind, count in kinds.items():
                if kind in ("snapshot.N", "log.N"):
                    count = overdue(folder, kind.removesuffix(".N"))
                # A new member joins as an observer first, so a change can store two memberships.
                if count > MAX_FILES_OF_A_KIND + 2 * site.membership_changes * ("zoo.cfg.dynamic" in kind):
                    yield f"{host} has {kinds[kind]} files {folder.name}/{kind}"


def overdue(folder: Path, kind: str) -> int:
    """Counts the snapshots that a purge has left, or the logs that it has left although they precede all snapshots."""

    def files(kind: str) -> dict[int, Path]:
        return {int(file.suffix[1:], 16): file for file in folder.glob(f"{kind}.*") if len(file.suffixes) == 1}

    oldest = min(files("snapshot"), default=0)
    candidates = [file for zxid, file in files(kind).items() if kind == "snapshot" or zxid < oldest]
    return sum(file.stat().st_mtime < time.time() - PURGE_INTERVAL_S for file in candidates)
