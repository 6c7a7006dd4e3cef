"""Runs a change stream reader and a link, neither of which is ever restarted, and compares their output with the ledger."""

import json
import os
from collections.abc import Iterator

from harness import wire
from harness.process import Process
from harness.server import ZOOID

from .deployment import TLS, TOKEN, WORKSTATION, Deployment
from .journal import within
from .ledger import ROOT, Ledger, differences, read_tree

CATCH_UP_TIMEOUT_S = 30


class Replica(Process):
    def __init__(self, site: Deployment, name: str) -> None:
        super().__init__(str(site.logs / name))
        os.mkdir(self.folder)
        self.site = site
        self.sources = ",".join(host.http_address for host in site.hosts)
        """Includes the spare hosts, so that membership changes need no restart."""


class Stream(Replica):
    def __init__(self, site: Deployment, after: int) -> None:
        super().__init__(site, "stream")
        self.events: list[tuple[str, str, str, str]] = []
        command = [ZOOID, "changes", "--server", self.sources, "--admin-file", str(TOKEN), "--timeout", "5m"]
        command += ["--tls-ca", str(TLS / "ca.pem"), "--cert", str(TLS / "admin.pem")] * site.profile.tls
        file = site.logs / "stream/changes.jsonl"
        # The oldest segments of an aged bucket have only names.
        start = hex(after) if site.bucket else "oldest"
        with file.open("wb") as output:
            self.launch([*command, "--from", start, "--prefix", ROOT, "--json"], env=WORKSTATION, stdout=output)
        self._output, self._partial = file.open(), ""

    def read(self) -> int:
        """Reads the new output, and returns the number of events so far."""
        *lines, self._partial = (self._partial + self._output.read()).split("\n")
        self.events += [(event["zxid"], event["kind"], event["path"], event.get("data", "")) for event in map(json.loads, lines)]
        return len(self.events)

    def violations(self, ledger: Ledger) -> Iterator[str]:
        expected = [(hex(write.zxid), *change[:3]) for write in ledger.history for change in write.changes]
        within(CATCH_UP_TIMEOUT_S, lambda: self.read() >= len(expected) or self.events[-1:] == expected[-1:] or self.ended())
        for got, want in zip([*self.events, None], [*expected, None]):
            if got != want:
                yield f"the stream has {got} where the ledger has {want}"
                return


class Link(Replica):
    def __init__(self, site: Deployment) -> None:
        super().__init__(site, "link")
        command = [ZOOID, "link", "run", "--name", "standby", "--map", ROOT, "--to", site.standby.address]
        command += ["--from", self.sources, "--from-user", "zooid.admin", "--from-password-file", str(TOKEN)]
        command += ["--from-tls-ca", str(TLS / "ca.pem"), "--from-cert", str(TLS / "admin.pem")] * site.profile.tls
        self.launch(command, env=WORKSTATION)

    def has_copied(self, path: str) -> bool:
        with self.site.standby.session(None) as session:
            session.send(wire.EXISTS, wire.reading(path))
            return not session.receive().code

    def violations(self, ledger: Ledger) -> Iterator[str]:
        def compare() -> list[str]:
            # The target assigns its own versions and zxids.
            with self.site.standby.session(None) as session:
                return list(differences("the standby", {path: node.data for path, node in read_tree(session).items()}, expected))

        expected = {path: node.data for path, node in ledger.tree_at(ledger.last_zxid).items()}
        if not within(CATCH_UP_TIMEOUT_S, lambda: not self.alive() or (self.has_copied(ledger.history[-1].entry) and not compare())):
            yield from compare()
