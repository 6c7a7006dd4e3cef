"""Runs Zooid's commands, and measures their time and peak memory."""

import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from harness.expect import require

from .dataset import Dataset
from .servers import TIMEOUT_S

MAX_COMPRESSION_RATIO = 20
"""The generated tree compresses to about a quarter, so a backup that is this much smaller cannot hold it."""


@dataclass(frozen=True)
class Usage:
    seconds: float
    peak_mib: float
    output: str = ""


def run(binary: str, *arguments: str) -> Usage:
    # The `ru_maxrss` of a direct child would include the memory of this process.
    with tempfile.NamedTemporaryFile("r") as peak_kib:
        command = ["/usr/bin/time", "-f", "%M", "-o", peak_kib.name, "timeout", "--foreground", str(TIMEOUT_S), binary, *arguments]
        start = time.monotonic()
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        seconds = time.monotonic() - start
        require(done.returncode == 0, f"zooid {' '.join(arguments)} exited with {done.returncode}: {done.stderr[-1000:]}")
        return Usage(seconds, int(peak_kib.read()) / 1024, done.stdout)


class Backup:
    """A backup directory, encrypted as the backup guide recommends."""

    def __init__(self, binary: str, folder: Path) -> None:
        self._binary, self.location, self.key_file = binary, folder / "backup", folder / "backup.key"
        folder.mkdir(exist_ok=True)
        run(binary, "backup", "keygen", str(self.key_file))
        self.arguments = ("--backup", str(self.location), "--key-file", str(self.key_file))

    def snapshot_bytes(self) -> int:
        return max((file.stat().st_size for file in self.location.glob("archive-1/*/snapshot.*")), default=0)

    def require_tree(self, dataset: Dataset) -> None:
        stored = self.snapshot_bytes()
        require(stored * MAX_COMPRESSION_RATIO > dataset.payload_bytes, f"the backup's snapshot has only {stored:,} bytes")

    def take(self, dataset: Dataset, *source: str) -> Usage:
        usage = run(self._binary, "backup", *self.arguments, *source)
        self.require_tree(dataset)
        return usage
