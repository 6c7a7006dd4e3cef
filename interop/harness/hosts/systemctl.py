"""Stands in for `systemctl VERB zooid` on a host of packaged.py. The suite `packages` tests the unit under systemd."""

import fcntl
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

from ..pidfd import signal_and_wait

UNIT = Path(__file__).parents[3] / "deploy/debian/zooid@.service"
PID_FILE = Path.home() / "zooid.pid"
"""The server inherits a lock on this file, which therefore ends when it exits."""
POLL_INTERVAL_S = 0.1


def spawn(key: str, **options: Any) -> subprocess.Popen[bytes]:
    unit = dict(line.split("=", 1) for line in UNIT.read_text().splitlines() if "=" in line)
    words = unit[key].replace("%i", "zoo").removeprefix("/usr/bin/").split()
    options |= {"user": unit["User"], "group": unit["Group"], "extra_groups": [], "umask": int(unit["UMask"], 8)}
    with open(Path.home() / "journal", "ab") as log:
        return subprocess.Popen(words, cwd="/var/lib/zooid", stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)


def is_active() -> bool:
    with PID_FILE.open("a") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def start() -> None:
    if is_active():
        return
    with PID_FILE.open("w") as file, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        fcntl.flock(file, fcntl.LOCK_EX)
        notifications.bind("\0notify")
        notifications.settimeout(POLL_INTERVAL_S)
        server = spawn("ExecStart", env=os.environ | {"NOTIFY_SOCKET": "@notify"}, pass_fds=[file.fileno()])
        print(server.pid, file=file, flush=True)
        while server.poll() is None:
            try:
                if b"READY=1" in notifications.recv(4096):
                    return
            except TimeoutError:
                pass
    sys.exit(f"zooid.service exited with {server.returncode}")


def stop(how: signal.Signals = signal.SIGTERM) -> None:
    if is_active():
        signal_and_wait(int(PID_FILE.read_text()), how)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["enable", "zooid"]:
            pass
        case ["start", "zooid"]:
            start()
        case ["stop", "zooid"] | ["disable", "--now", "zooid"]:
            stop()
        case ["kill", "--signal=KILL", "zooid"]:
            stop(signal.SIGKILL)
        case ["restart", "zooid"]:
            stop()
            start()
        case ["reload", "zooid"]:
            sys.exit(spawn("ExecReload").wait())
        case words:
            sys.exit(f"systemctl {words} is not simulated")
