"""An ext4 volume in memory, whose loop device is released with the mount namespace."""

import errno
import fcntl
import os
import shutil
import stat
import struct
from pathlib import Path

from harness.network import command

MIB = 1 << 20
BLOCK = 4096
BALLAST = "ballast"
LOOP_MAJOR, LOOP_CTL_GET_FREE, LOOP_CONFIGURE, LO_FLAGS_AUTOCLEAR = 7, 0x4C82, 0x4C0A, 4
LOOP_CONFIG = struct.Struct("=I56xI240x")
"""The backing file's descriptor and the flags in `struct loop_config`."""


def mount_image(image: Path, path: Path, kind: str = "ext4", options: str = "noatime,noinit_itable,discard") -> None:
    """Unlike `mount -o loop`, this also works in a container, whose /dev does not show new loop devices."""
    node = image.with_suffix(".device")
    with open("/dev/loop-control", "rb", 0) as control, image.open("r+b") as backing:
        while not path.is_mount():
            os.mknod(node, stat.S_IFBLK | 0o600, os.makedev(LOOP_MAJOR, fcntl.ioctl(control, LOOP_CTL_GET_FREE)))
            try:
                with node.open("r+b", 0) as device:
                    fcntl.ioctl(device, LOOP_CONFIGURE, LOOP_CONFIG.pack(backing.fileno(), LO_FLAGS_AUTOCLEAR))
                    command("mount", "-t", kind, "-o", options, str(node), str(path))
            except OSError as error:
                # A parallel run may take the device first.
                if error.errno != errno.EBUSY:
                    raise
            finally:
                node.unlink()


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
