"""A child process with a log file, which can be stopped, killed and paused."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
from collections.abc import Sequence
from typing import Any

from .expect import DEADLINE_S, Failure, eventually, require
from .pidfd import signal_and_wait

LAUNCHED: dict[Process, None] = {}
"""The processes that are running or ran during the current test, in the order of their first launch."""


def kill_all() -> None:
    for process in list(LAUNCHED):
        process.kill()
    LAUNCHED.clear()


def children(pid: int) -> list[int]:
    """The children of a single-threaded process. It has none after its exit."""
    try:
        with open(f"/proc/{pid}/task/{pid}/children") as file:
            return [int(child) for child in file.read().split()]
    except (FileNotFoundError, ProcessLookupError):
        return []


def kill_pid_namespace(unshare: int) -> None:
    """Kills all processes under an `unshare --pid --fork`, and waits until they have exited.

    `--kill-child` does not wait: they can still write files and hold locks after `unshare` has been killed."""
    for pid in children(unshare):
        with contextlib.suppress(ProcessLookupError):
            # The first process of a namespace exits last.
            require(signal_and_wait(pid, signal.SIGKILL, DEADLINE_S), f"the PID namespace of {pid} did not end")


def wait_for_message(command: subprocess.Popen[Any], text: str) -> None:
    """Consumes a command's stderr up to and including `text`."""
    assert command.stderr
    pipe, printed = command.stderr.fileno(), bytearray()

    def has_printed() -> bool:
        # Single bytes leave later messages to the next reader.
        while select.select([pipe], [], [], 0)[0]:
            byte = os.read(pipe, 1)
            require(byte, lambda: f"the command ended without {text!r}: {printed.decode()}")
            printed.extend(byte)
            if printed.endswith(text.encode()):
                return True
        return False

    eventually(has_printed, lambda: f"{text!r} in {printed.decode()!r}")


def pause_together(*processes: Process) -> None:
    """Pauses processes so quickly after each other that none sees another one fall silent."""
    for process in processes:
        process.child.send_signal(signal.SIGSTOP)
    for process in processes:
        process.pause()


class Process:
    """A program that runs in its own directory and may be restarted."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.process: subprocess.Popen[bytes] | None = None

    def __repr__(self) -> str:
        return os.path.basename(self.folder)

    @property
    def log_file(self) -> str:
        return os.path.join(self.folder, "server.log")

    @property
    def child(self) -> subprocess.Popen[bytes]:
        if self.process is None:
            raise Failure(f"{self!r} is not running")
        return self.process

    def launch(self, command: Sequence[str], **options: Any) -> None:
        """Starts the command. `options` go to `Popen`, and may redirect the standard streams."""
        require(self.process is None, f"{self!r} is already running")
        with open(self.log_file, "ab") as log:
            streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.process = subprocess.Popen(command, **streams | options)
        LAUNCHED[self] = None

    def kill(self) -> None:
        """Sends SIGKILL. The process may be paused or may have exited."""
        if process := self.process:
            process.kill()
            process.wait()
            self.process = None

    def stop(self) -> int:
        """Sends SIGTERM and returns the exit code."""
        self.child.terminate()
        try:
            code = self.child.wait(timeout=DEADLINE_S)
        except subprocess.TimeoutExpired:
            self.kill()
            raise Failure(f"{self!r} ignored SIGTERM") from None
        self.process = None
        return code

    def pause(self) -> None:
        """Sends SIGSTOP and waits until all threads have stopped."""
        self.child.send_signal(signal.SIGSTOP)
        tasks = f"/proc/{self.child.pid}/task"

        def is_stopped(task: str) -> bool:
            try:
                with open(f"{tasks}/{task}/stat") as file:
                    return file.read().rpartition(")")[2].split()[0] == "T"
            except (FileNotFoundError, ProcessLookupError):
                return True

        eventually(lambda: all(map(is_stopped, os.listdir(tasks))), f"{self!r} pauses")

    def resume(self) -> None:
        self.child.send_signal(signal.SIGCONT)

    def ended(self) -> bool:
        return self.child.poll() is not None

    def alive(self) -> bool:
        """Returns false if the test ended the process, and fails if it exited by itself."""
        process = self.process
        if process is None:
            return False
        if process.poll() is not None:
            raise Failure(f"{self!r} exited with {process.returncode}: {self.log_tail()}")
        return True

    def log(self, since: int = 0) -> str:
        with open(self.log_file, errors="replace") as file:
            file.seek(since)
            return file.read()

    def log_size(self) -> int:
        return os.path.getsize(self.log_file)

    def log_tail(self) -> str:
        return " / ".join(self.log().splitlines()[-6:])
