"""An ext4 volume in memory, whose loop device is released with the mount namespace."""

import errno
import os
import shutil
from pathlib import Path

from harness.network import command
from harness.volumes import mount_image

MIB = 1 << 20
BLOCK = 4096
BALLAST = "ballast"


def clear(folder: Path) -> None:
    for entry in folder.iterdir():
        if entry.is_dir():
            shutil.rmtree(entry)
        else:
            entry.unlink()


def copy(source: Path, target: Path) -> None:
    command("cp", "-aT", "--sparse=always", str(source), str(target))


class Volume:
    def __init__(self, path: Path, size_mib: int) -> None:
        self.path = path
        path.mkdir(parents=True)
        image = path.with_suffix(".ext4")
        command("mkfs.ext4", "-q", "-m0", f"-b{BLOCK}", "-Jsize=4", "-Elazy_itable_init", str(image), f"{size_mib}M")
        mount_image(image, path)
        image.unlink()
        clear(path)

    def fill(self, leave_bytes: int) -> None:
        """Takes the free space, as another program would."""
        with (self.path / BALLAST).open("ab") as file:
            try:
                if (excess := shutil.disk_usage(self.path).free - leave_bytes) > 0:
                    os.posix_fallocate(file.fileno(), file.tell(), excess)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise

    def free(self) -> None:
        (self.path / BALLAST).unlink()
        # ext4 reuses the blocks only after a journal commit.
        command("sync", "-f", str(self.path))
