"""Runs Java, Go and kazoo clients that hold ephemeral nodes, and collects their changes of state.

A holder takes one argument for each session: `NAME,SERVER,TIMEOUT_MS,ACTIVITY,SCOPE`. The activity is `idle`, `read` or
`write`, with four requests per second. With the scope `global`, the session creates the ephemeral node /NAME. A holder
prints these lines:

    NAME ready                               the session is set up
    NAME connected|disconnected|expired      a change of state
    NAME read MS                             the duration of a successful read
"""

import itertools
import os
import sys
from collections.abc import Sequence
from contextlib import closing

from harness.expect import eventually
from harness.server import Server

from .libraries import BUILT, JAVA, SOURCES, Program

COMMANDS = {"java": [*JAVA, "Holder"], "go": [f"{BUILT}/holder-go"], "kazoo": [sys.executable, f"{SOURCES}/holder_kazoo.py"]}


class Holders:
    """One session for each library, member, timeout and activity. Each knows only its member."""

    def __init__(self, members: Sequence[Server], timeouts_s: Sequence[int], activities: Sequence[str], folder: str) -> None:
        self.names: set[str] = set()
        self._is_local = "localSessionsEnabled" in members[0].settings
        self._programs: list[Program] = []
        self._skipped_lines = [0] * len(COMMANDS)
        scope = "local" if self._is_local else "global"
        # The clients of a single member run on its host, so that a slow link to that host does not delay them.
        prefix = members[0].prefix if len(members) == 1 else []
        for library, command in COMMANDS.items():
            sessions = []
            for member, timeout_s, activity in itertools.product(members, timeouts_s, activities):
                name = f"{library}-{member!r}-{timeout_s}s-{activity}"
                self.names.add(name)
                sessions.append(f"{name},{member.connect_string},{timeout_s * 1000},{activity},{scope}")
            self._programs.append(Program(os.path.join(folder, library), [*prefix, *command, *sessions]))

    def begin(self) -> None:
        """Waits for all sessions, and discards what they have reported so far."""

        def missing() -> set[str]:
            return self.names - (self.reporting("ready") & self.reporting("connected"))

        eventually(lambda: not missing(), lambda: f"these clients start: {sorted(missing())}")
        self._skipped_lines = [len(program.lines) for program in self._programs]

    def reporting(self, *events: str) -> set[str]:
        return {name for name, event, *_ in self._reports() if event in events}

    def longest_read_ms(self) -> int:
        return max((int(words[2]) for words in self._reports() if words[1] == "read"), default=0)

    def expired(self, member: Server) -> set[str]:
        """Waits until each client knows the fate of its session. Returns those that lost it, or their ephemeral node."""

        def reconnecting() -> set[str]:
            states = {name: event for name, event, *_ in self._reports() if event != "read"}
            return {name for name, state in states.items() if state == "disconnected"} - self.reporting("expired")

        eventually(lambda: not reconnecting(), lambda: f"these clients reconnect: {sorted(reconnecting())}")
        if self._is_local:
            return self.reporting("expired")
        with closing(member.client()) as client:
            return self.reporting("expired") | self.names.difference(client.children("/"))

    def close(self) -> None:
        for program in self._programs:
            program.kill()

    def _reports(self) -> list[list[str]]:
        running = ((program, skipped) for program, skipped in zip(self._programs, self._skipped_lines) if program.alive())
        return [line.split() for program, skipped in running for line in program.lines[skipped:]]
