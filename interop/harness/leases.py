"""Simulates a hung disk for single files."""

import contextlib
import fcntl
import signal
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path


@contextlib.contextmanager
def block_opens(paths: Iterable[Path]) -> Iterator[Callable[[], bool]]:
    """Blocks each process that opens one of the files, for up to `fs.lease-break-time`. Yields a check for such a process."""
    with contextlib.ExitStack() as stack:
        stack.callback(signal.signal, signal.SIGIO, signal.signal(signal.SIGIO, signal.SIG_IGN))
        files = [stack.enter_context(path.open()) for path in paths]
        for file in files:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield lambda: any(fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK for file in files)
