"""Provides a volume and links with a fixed latency, through the example `delay` of zooid-bench."""

import contextlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.expect import require

VOLUME_BYTES, JOURNAL_BYTES = 8 << 30, 128 << 20

SetDelay = Callable[[float], None]
"""Takes milliseconds."""


@contextlib.contextmanager
def delaying(*command: str | Path) -> Iterator[SetDelay]:
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def set_delay(ms: float) -> None:
            assert process.stdin and process.stdout
            print(round(ms * 1000), file=process.stdin, flush=True)
            require(process.stdout.readline(), f"{command[0]} has exited")

        set_delay(0)
        yield set_delay


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


@contextlib.contextmanager
def slow_volume(program: str, folder: str) -> Iterator[SetDelay]:
    """Mounts ext4 on a block device in memory, whose writes are delayed. It needs root.

    The journal has no delay. A sync therefore costs one delay in every product, also if it allocates a block."""
    with tempfile.TemporaryDirectory() as base, contextlib.ExitStack() as stack:

        def attach(*arguments: str | Path) -> str:
            device = run("losetup", "--find", "--show", *arguments)
            stack.callback(run, "losetup", "--detach", device)
            # Like a network volume, it has no cache to flush. The setting would outlast the device.
            cache = Path("/sys/block", Path(device).name, "queue/write_cache")
            cache.write_text("write through")
            stack.callback(cache.write_text, "write back")
            return device

        run("mount", "-t", "tmpfs", "none", base)
        stack.callback(run, "umount", "--lazy", base)
        image, journal_image, slow = (Path(base, name) for name in ("image", "journal", "slow"))
        for file, size in (image, VOLUME_BYTES), (journal_image, JOURNAL_BYTES), (slow, 0):
            run("truncate", f"--size={size}", file)
        set_delay = stack.enter_context(delaying(program, "disk", slow, image))
        journal, device = attach(journal_image), attach("--direct-io=on", slow)
        mkfs = "mkfs.ext4", "-q", "-b", "4096", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1"
        run(*mkfs, "-O", "journal_dev", journal)
        run(*mkfs, "-J", f"device={journal}", device)
        run("mount", "-o", "noinit_itable", device, folder)
        stack.callback(run, "umount", folder)
        yield set_delay
