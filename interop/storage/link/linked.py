"""Ensembles with an HTTP port, and `zooid link` between them."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from typing import Any

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, Failure, eventually
from harness.process import Process
from harness.server import ZOOID, Server
from storage.backup.standalone import NO_CONTAINER_REAPING
from storage.changes.follower import PASSWORD, SUPER, environment

NOT_READ_ONLY = -119

Tree = dict[str, tuple[bytes, list[Any]]]


def new_ensemble(kinds: str, folder: str, reap_containers: bool = False) -> Ensemble:
    """An ensemble with a superuser, as which links log in. It is not started yet.

    With `reap_containers`, it deletes empty containers once a minute, so that two ensembles can differ for that long."""
    def setup(member: Server) -> None:
        member.flags = [f"-Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER}"]
        if not member.is_java:
            member.admin = True
            member.settings["DigestAuthenticationProvider.superDigest"] = SUPER
    # Processes are killed, not the machine.
    settings = {"extendedTypesEnabled": "true", "snapCount": 100_000, "forceSync": "no"}
    return Ensemble(kinds, folder, settings, setup=setup, properties=[] if reap_containers else [NO_CONTAINER_REAPING])


@contextlib.contextmanager
def standalone(kind: str, folder: str) -> Iterator[Ensemble]:
    """An ensemble of one, which serves."""
    ensemble = new_ensemble(kind, folder)
    ensemble.start()
    try:
        eventually(ensemble.members[0].mode, "the server serves")
        yield ensemble
    finally:
        ensemble.end()


def admin_addresses(ensemble: Ensemble) -> str:
    return ",".join(f"{member.host}:{member.admin_port}" for member in ensemble.members)


def superuser(ensemble: Ensemble) -> wire.Session:
    client = ensemble.running()[0].client()
    client.auth("digest", f"super:{PASSWORD}")
    client.sync()
    return client


def zooid(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([ZOOID, *words], env=environment(), capture_output=True, text=True, timeout=DEADLINE_S)


def tree(ensemble: Ensemble, top: str) -> Tree:
    """All nodes below one but ephemeral ones, with data and ACL, by their path from there."""
    client, found, waiting = superuser(ensemble), {}, [top]
    while waiting:
        path = waiting.pop()
        try:
            data, stat = client.read(path)
            reply = client.call(wire.GET_ACL, wire.buffer(path))
            acl = sorted(reply.acl())
            names = client.children(path)
        except wire.Refused as refused:
            if refused.code == -101:
                continue
            raise
        if stat["ephemeralOwner"]:
            continue
        found[path[len(top.rstrip("/")):].rstrip("/")] = (data or b"", acl)
        above = path.rstrip("/")
        waiting += [f"{above}/{name}" for name in names if f"{above}/{name}" not in ("/zookeeper", "/zooid")]
    client.close()
    return found


def differences(one: Tree, two: Tree) -> list[str]:
    return sorted(path for path in one.keys() | two.keys() if one.get(path) != two.get(path))


class Link(Process):
    """`zooid link run`, which may be killed and started again."""

    def __init__(self, name: str, source: Ensemble, target: Ensemble, maps: list[str], folder: str, *words: str,
                 from_user: str | None = "super", to_user: str = "super") -> None:
        super().__init__(os.path.join(folder, f"link-{name}"))
        os.makedirs(self.folder, exist_ok=True)
        self.name, self.source, self.target, self.from_user = name, source, target, from_user
        self.to_user = to_user
        self.words = [word for each in maps for word in ("--map", each)] + list(words)
        self.start()

    def ends(self) -> list[str]:
        login = ["--from-user", self.from_user] if self.from_user else []
        return ["--from", admin_addresses(self.source), *login, "--to", self.target.connect_string, "--auth", f"digest:{self.to_user}:{PASSWORD}"]

    def start(self) -> None:
        self.launch([ZOOID, "link", "run", "--name", self.name, *self.ends(), *self.words], env=environment(), process_group=0)

    def state(self) -> dict[str, Any]:
        """What its node has; empty before it has one."""
        client = superuser(self.target)
        try:
            return json.loads(client.get(f"/zooid/links/{self.name}") or b"{}")
        except wire.Refused:
            return {}
        finally:
            client.close()

    def copied(self) -> None:
        eventually(lambda: self.state().get("place"), lambda: f"the first copy of {self.name} ends: {self.log_tail()}")

    def status(self, *words: str) -> subprocess.CompletedProcess[str]:
        return zooid("link", "status", self.name, "--to", self.target.connect_string, *words)

    def command(self, command: str, *words: str, code: int = 0) -> str:
        """What another command says of this link; a failure if it ends with another code."""
        done = zooid("link", command, "--name", self.name, *self.ends(), *words)
        if done.returncode != code:
            raise Failure(f"zooid link {command} ends with {done.returncode}: {done.stdout} {done.stderr}")
        return done.stdout

    def refusal(self, command: str, *words: str) -> str:
        """The error output of a command that must fail."""
        done = zooid("link", command, "--name", self.name, *self.ends(), *words)
        if done.returncode != 1:
            raise Failure(f"zooid link {command} ends with {done.returncode}: {done.stdout} {done.stderr}")
        return done.stderr
