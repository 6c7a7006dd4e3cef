"""Freezes file systems, and thaws them even if the test is killed.

A process that writes to a frozen file system cannot be killed, so a guard outside the PID namespace does the thawing."""

import contextlib
import fcntl
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
GUARD_FD = "INTEROP_GUARD_FD"


def spawn_guard() -> socket.socket:
    """Starts a guard, which exits after all copies of the returned socket are closed. `GUARD_FD` must name one of them."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        # This process may become `unshare`, whose children `kill_pid_namespace` kills, so the guard must not remain one.
        subprocess.run(["setsid", "--fork", sys.executable, "-m", __name__], stdin=theirs.fileno(), check=True)
    return ours


def start_guard() -> None:
    """A program calls it before entering the namespaces. The guard exits after this process."""
    if GUARD_FD not in os.environ:
        ours = spawn_guard()
        ours.set_inheritable(True)
        os.environ[GUARD_FD] = str(ours.detach())


@contextlib.contextmanager
def frozen(mount: Path) -> Iterator[None]:
    """Blocks all writes to a volume."""
    if not mount.is_mount():
        raise ValueError(f"refusing to freeze the file system that contains {mount}")
    directory = os.open(mount, os.O_RDONLY)
    lease, theirs = socket.socketpair()
    with theirs, socket.socket(fileno=os.dup(int(os.environ[GUARD_FD]))) as guard:
        socket.send_fds(guard, [b"."], [directory, theirs.fileno()])
    with lease:
        try:
            fcntl.ioctl(directory, FIFREEZE)
            yield
        finally:
            os.close(directory)
            lease.shutdown(socket.SHUT_WR)
            lease.recv(1)


def thaw_after(directory: int, lease: int) -> None:
    try:
        os.read(lease, 1)
        fcntl.ioctl(directory, FITHAW)
    finally:
        os.close(directory)
        os.close(lease)


if __name__ == "__main__":
    requests = socket.socket(fileno=0)
    while descriptors := socket.recv_fds(requests, 1, 2)[1]:
        threading.Thread(target=thaw_after, args=descriptors).start()
