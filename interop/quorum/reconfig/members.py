"""Ensembles whose membership changes, and the requests that change it."""

import base64
import contextlib
import hashlib
import os
import struct
from collections.abc import Sequence

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import Server, Settings

RECONFIG = 16
CONFIG = "/zookeeper/config"
SUPER = "super:secret"
COMMENT = "# written by hand\n"

RECONFIG_SETTINGS: Settings = {
    "reconfigEnabled": "true",
    "DigestAuthenticationProvider.superDigest": "super:" + base64.b64encode(hashlib.sha1(SUPER.encode()).digest()).decode(),
}
SETTINGS: Settings = {**RECONFIG_SETTINGS, "snapCount": None}

Stat = dict[str, int]


def configure(member: Server, lines: Sequence[str]) -> None:
    """Writes zoo.cfg with a comment, which the server's backup of the file must keep."""
    member.configure(lines)
    with open(member.config, "r+") as file:
        text = file.read()
        file.seek(0)
        file.write(COMMENT + text)


def dynamic_ensemble(kinds: str, folder: str, settings: Settings, static_client_port: bool = False) -> Ensemble:
    """The client address is in the `server.N` lines, or with `static_client_port` in `clientPort`."""
    omitted = {} if static_client_port else {"clientPort": None, "clientPortAddress": None}
    ensemble = Ensemble(kinds, folder, {**SETTINGS, **omitted, **settings}, dynamic=True,
                        setup=lambda member: setattr(member, "client_port_in_line", True))
    lines = [member.line().partition(";")[0] if static_client_port else member.line() for member in ensemble.members]
    for member in ensemble.members:
        configure(member, lines)
    return ensemble


def start_joiner(ensemble: Ensemble, kind: str, role: str = "participant") -> Server:
    """Starts a new member that is not yet in the configuration."""
    known = read_config(ensemble.members[0])[0].decode().splitlines()
    member = ensemble.add(kind)
    configure(member, [line for line in known if line.startswith("server.")] + [member.line(role)])
    ensemble.start(member)
    eventually(lambda: member.mode() in ("follower", "observer"), lambda: f"{member!r} follows: {ensemble.state()}")
    return member


def connect(member: Server, auth: bool = True) -> wire.Session:
    """Opens a session as soon as the member accepts one, by default as the superuser."""

    def opened() -> wire.Session | None:
        with contextlib.suppress(wire.Gone):
            return member.client()
        return None

    session = eventually(opened, lambda: f"{member!r} accepts a client: {member.mode()}")
    assert session
    if auth:
        session.auth("digest", SUPER)
    return session


def read_config(member: Server) -> tuple[bytes, Stat]:
    with contextlib.closing(connect(member, auth=False)) as session:
        session.sync(CONFIG)
        return session.read(CONFIG)


def reconfig(
    session: wire.Session, joining: str | None = None, leaving: str | None = None, members: str | None = None, version: int = -1
) -> tuple[str, Stat]:
    """Returns the new configuration and the stat of its node."""
    reply = session.call(RECONFIG, b"".join(map(wire.buffer, (joining, leaving, members))) + struct.pack(">q", version))
    return reply.buffer().decode(), dict(zip(wire.STAT_FIELDS, reply.stat()))


def config_files(member: Server) -> dict[str, str]:
    """The contents of zoo.cfg and its companions, by suffix."""
    found = {}
    for name in os.listdir(member.folder):
        if name.startswith("zoo.cfg") and not name.endswith(".tmp"):
            # The server may remove a proposal at any time.
            with contextlib.suppress(FileNotFoundError), open(os.path.join(member.folder, name)) as file:
                found[name.removeprefix("zoo.cfg")] = file.read()
    return found
