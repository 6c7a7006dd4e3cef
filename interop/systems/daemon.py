"""The processes of a system, and HTTP requests to them."""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Self, TypeVar

from harness.expect import require
from harness.process import Process
from harness.server import INTEROP_OUT, QUICK

T = TypeVar("T")

TIMEOUT_S = 300
"""Covers the start of a large JVM on a busy machine."""
POLL_INTERVAL_S = 0.5


class Unavailable(Exception):
    """The system did not serve a request, or is not yet in the expected state."""


class Daemon(Process):
    """A command that runs in its own directory, which initially contains `files`."""

    def __init__(self, folder: str, command: Sequence[str], files: Mapping[str, str] | None = None, **environment: str) -> None:
        super().__init__(folder)
        self.command, self.environment = command, environment
        os.makedirs(folder, exist_ok=True)
        for name, text in (files or {}).items():
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_text(text)

    def start(self, *arguments: str) -> Self:
        self.launch([*self.command, *arguments], cwd=self.folder, env=os.environ | self.environment)
        return self

    def run(self, *arguments: str) -> None:
        """Runs the command to completion."""
        code = self.start(*arguments).child.wait(TIMEOUT_S)
        self.kill()
        require(code == 0, lambda: f"{self!r} {' '.join(arguments)} exited with {code}: {self.log_tail()}")


def java(suite: str, properties: Mapping[str, object], *arguments: object) -> list[str]:
    """A JVM with what maven.sh installed for a suite. Its working directory is also on the class path."""
    options = [f"-D{key}={value}" for key, value in {"java.io.tmpdir": ".", **properties}.items()]
    class_path = f".:{INTEROP_OUT}/{suite}/classes:{INTEROP_OUT}/{suite}/jars/*"
    return ["java", QUICK, "-Xmx512m", *options, "-cp", class_path, *map(str, arguments)]


def http(port: int, target: str, method: str = "GET", body: str | None = None) -> str:
    """Returns the body of a successful response."""
    try:
        with closing(HTTPConnection("127.0.0.1", port, TIMEOUT_S)) as connection:
            connection.request(method, target, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
    except (OSError, HTTPException) as error:
        raise Unavailable(f"{method} :{port}{target}: {error!r}") from None
    expect(response.status == 200, f"{method} :{port}{target}: {response.status} {' '.join(text.split())[:500]}")
    return text


def expect(condition: object, otherwise: str) -> None:
    """Like `require`, for a state that `when_available` waits for."""
    if not condition:
        raise Unavailable(otherwise)


def when_available(action: Callable[[], T]) -> T:
    """Repeats an action while it raises `Unavailable`."""
    end = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return action()
        except Unavailable as error:
            require(time.monotonic() < end, f"still after {TIMEOUT_S} s: {error}")
        time.sleep(POLL_INTERVAL_S)
