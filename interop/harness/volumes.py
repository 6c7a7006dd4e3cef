"""Small file systems for tests that have a mount namespace of their own."""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
from pathlib import Path

from .network import command

MIB = 1 << 20
LOOP_MAJOR, LOOP_CTL_GET_FREE, LOOP_CONFIGURE, LO_FLAGS_AUTOCLEAR = 7, 0x4C82, 0x4C0A, 4
LOOP_CONFIG = struct.Struct("=I56xI240x")
"""The backing file's descriptor and the flags in `struct loop_config`."""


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
                try:
                    os.posix_fallocate(file.fileno(), file.tell(), length)
                except OSError as error:
                    # The file's own metadata, or a running server, may take the last blocks.
                    if error.errno != errno.ENOSPC:
                        raise

    def unfill(self) -> None:
        (self.path / "filler").unlink()

    def files(self, prefix: str) -> list[str]:
        return sorted(file.name for file in self.path.glob(f"version-2/{prefix}.*"))

    def unmount(self) -> None:
        command("umount", "--lazy", str(self.path))


class Image(Volume):
    """A file system on a loop device. XFS needs at least 300 MiB."""

    def __init__(self, path: str, kind: str, mib: int = 300) -> None:
        self.path, self.device = Path(path), Path(f"{path}.image")
        self.path.mkdir(parents=True, exist_ok=True)
        # An unmounted predecessor may still use its image.
        self.device.unlink(missing_ok=True)
        self.device.touch()
        os.truncate(self.device, mib * MIB)
        options = {"ext4": ["-m0", "-b4096", "-N256"], "xfs": [], "btrfs": ["--mixed"]}
        command(f"mkfs.{kind}", "-q", *options[kind], str(self.device))
        mount_image(self.device, self.path, kind, "noatime")

    def free(self) -> int:
        # btrfs counts an allocation only once it is committed.
        command("sync", "-f", str(self.path))
        return super().free()

    def fill(self, leave_mib: int = 0) -> None:
        super().fill(leave_mib)
        command("sync", "-f", str(self.path))

    def unfill(self) -> None:
        super().unfill()
        command("sync", "-f", str(self.path))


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
