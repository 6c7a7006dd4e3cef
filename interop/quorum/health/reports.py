"""Asks every tool about the ensemble from every vantage point, and converts the answers to one form."""

import contextlib
import functools
import http.client
import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from harness.expect import DEADLINE_S, require, same
from harness.hosts.reference import CLIENT_PORT, HTTP_PORT, ReferenceDeployment, address_of, server_id

EXIT_CODES = {"healthy": 0, "warning": 1, "down": 2}
TOP_PRESENCE = {"leader": "up", "follower": "up", "up": "up", "unknown": "unknown"}
"""Any other role in the table of `top` means that the member is not in the quorum."""
MAX_CONCURRENT_QUERIES = 12
"""A query mostly waits if a member is frozen or cut off."""

Finding = dict[str, str]


@dataclass
class Report:
    """What one tool says. A tool leaves empty what it does not report."""

    tool: str
    via: str | None
    """The member that answered the request or ended the tunnel, or `None` if the command could reach all members."""
    output: str
    state: str | None = None
    survives_one_loss: bool | None = None
    presence: dict[str, str] = field(default_factory=dict)
    may_stop: dict[str, bool] = field(default_factory=dict)
    warnings: list[Finding] = field(default_factory=list)
    notes: list[Finding] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.tool} via {self.via}" if self.via else self.tool


def named(text: str) -> set[str]:
    """The hosts of the servers that a message names."""
    return {f"zk{sid}" for sid in re.findall(r"\bserver\.(\d+)", text)}


class Reporter:
    """Each query takes `via`: the member to tunnel to or to send the request to."""

    def __init__(self, site: ReferenceDeployment) -> None:
        self.site = site
        self._tunnels = {host: site.open_tunnel(host) for host in site.members}

    def _zooid(self, arguments: str, via: str | None) -> tuple[int, str]:
        command = f"zooid {arguments}"
        done = self.site.shell(f"{self._tunnels[via]} {command} --context prod --server {via}:{CLIENT_PORT}" if via else command)
        return done.returncode, done.stdout

    def _verdict(self, tool: str, via: str | None) -> Any:
        code, output = self._zooid(f"{tool} --json", via)
        require("{" in output, f"{tool} via {via} exited with {code}: {output}")
        verdict = json.JSONDecoder().raw_decode(output, output.index("{"))[0]
        same(code, EXIT_CODES[verdict["state"]], f"the exit code of {tool} via {via} for {output}")
        return verdict

    def _get(self, host: str, path: str) -> tuple[int, str]:
        token = (self.site.home / "prod/admin.token").read_text().strip()
        with contextlib.closing(http.client.HTTPConnection(address_of(host), HTTP_PORT, timeout=DEADLINE_S)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
            reply = connection.getresponse()
            return reply.status, reply.read().decode()

    def _from_status(self, tool: str, via: str | None, status: Any) -> Report:
        members = {f"zk{member['id']}": member for member in status["members"] if member.get("id")}
        shown = {key: status.get(key) for key in ("summary", "members", "warnings", "notes")}
        return Report(
            tool,
            via,
            json.dumps(shown),
            status["state"],
            status["survives_one_loss"],
            {host: member["presence"] for host, member in members.items()},
            {host: member["may_stop"] for host, member in members.items()},
            status["warnings"],
            status.get("notes", []),
        )

    def status(self, via: str | None = None) -> Report:
        return self._from_status("status", via, self._verdict("status", via))

    def may_stop(self, host: str, via: str | None = None) -> Report:
        code, output = self._zooid(f"status --may-stop {server_id(host)}", via)
        return Report(f"status --may-stop {server_id(host)}", via, output, may_stop={host: code == 0})

    def doctor(self, via: str | None) -> Report:
        diagnosis = self._verdict("doctor", via)
        findings = [finding for check in diagnosis["checks"] for finding in check["findings"]]
        warnings, notes = ([one for one in findings if (one["level"] == "note") == is_note] for is_note in (False, True))
        return Report("doctor", via, json.dumps([diagnosis["summary"], findings]), diagnosis["state"], warnings=warnings, notes=notes)

    def top(self, via: str | None) -> Report:
        # Only the table distinguishes a member that is down from one that could not be queried.
        output = self._zooid("top --once --interval 100ms", via)[1]
        rows = re.findall(r"^ *(\d+) +\S+ +(\w+)", output.partition("id  address")[2].partition("\n\n")[0], re.MULTILINE)
        return Report("top", via, output, presence={f"zk{sid}": TOP_PRESENCE.get(role, "down") for sid, role in rows})

    def stopz(self, via: str) -> Report:
        code, text = self._get(via, "/stopz")
        require(code in (200, 503), f"/stopz of {via} answered {code}: {text}")
        return Report("/stopz", via, text, may_stop={via: code == 200})

    def console(self, via: str) -> Report:
        code, text = self._get(via, "/v1/members")
        same(code, 200, f"the status of /v1/members on {via} with {text}")
        return self._from_status("/v1/members", via, json.loads(text))

    def metrics(self, host: str) -> dict[str, float]:
        lines = self._get(host, "/metrics")[1].splitlines()
        return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines if line[:1].isalpha())}

    def collect(self, tunnels: list[str], http_hosts: list[str]) -> list[Report]:
        """Runs the commands directly and through each tunnel, and sends the requests to each of `http_hosts`."""

        def queries() -> Iterator[Callable[[], Report]]:
            for via in (None, *tunnels):
                yield from (functools.partial(query, via) for query in (self.status, self.doctor, self.top))
                yield from (functools.partial(self.may_stop, host, via) for host in self.site.members)
            for host in http_hosts:
                yield from (functools.partial(query, host) for query in (self.stopz, self.console))

        with ThreadPoolExecutor(MAX_CONCURRENT_QUERIES) as pool:
            return list(pool.map(lambda query: query(), queries()))
