"""Small file systems for tests that have a mount namespace of their own."""

from __future__ import annotations

import os
from pathlib import Path

from harness.network import command

MIB = 1 << 20


class Volume:
    """A tmpfs at `path`, which keeps the directory's `myid`."""

    def __init__(self, path: str, mib: int) -> None:
        self.path = Path(path)
        self.path.mkdir(parents=True, exist_ok=True)
        kept = {file: file.read_bytes() for file in self.path.glob("myid")}
        command("mount", "-t", "tmpfs", "-o", f"size={mib}m", "volume", path)
        for file, content in kept.items():
            file.write_bytes(content)

    def free(self) -> int:
        stat = os.statvfs(self.path)
        return stat.f_bavail * stat.f_frsize

    def fill(self, leave_mib: int = 0) -> None:
        """Takes the free space, as another program would."""
        with open(self.path / "filler", "ab") as file:
            if (length := self.free() - leave_mib * MIB) > 0:
                os.posix_fallocate(file.fileno(), file.tell(), length)

    def unfill(self) -> None:
        (self.path / "filler").unlink()

    def files(self, prefix: str) -> list[str]:
        return sorted(file.name for file in self.path.glob(f"version-2/{prefix}.*"))

    def unmount(self) -> None:
        command("umount", "--lazy", str(self.path))
