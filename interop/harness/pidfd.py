"""Signals a process that need not be a child, and waits for its exit."""

import ctypes
import os
import select
import signal

SYS_PIDFD_OPEN = 434
"""A Python that was built for an old glibc, such as conda-forge's, has no `os.pidfd_open`."""


def signal_and_wait(pid: int, how: signal.Signals, timeout_s: float | None = None) -> bool:
    """Returns whether the process has exited. Raises `ProcessLookupError` if there is none."""
    process = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if process < 0:
        raise OSError(ctypes.get_errno(), f"pidfd_open({pid}) failed")
    try:
        os.kill(pid, how)
        return bool(select.select([process], [], [], timeout_s)[0])
    finally:
        os.close(process)
