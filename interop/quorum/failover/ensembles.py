"""Ensembles that are configured as in production, for measurements."""

import contextlib
import os
import ssl
import subprocess
from collections.abc import Iterator, Sequence

from harness import wire
from harness.ensemble import Ensemble
from harness.server import ZOOID, Server, Settings

SETTINGS: Settings = {
    "tickTime": 500,
    "initLimit": 20,
    "syncLimit": 4,
    **dict.fromkeys(("maxSessionTimeout", "snapCount", "preAllocSize")),
}
FLAGS = ("-Xmx512m", "-Dzookeeper.log.level=WARN")


def use_both_compilers(member: Server) -> None:
    member.tuned_for_startup = False


def production_ensemble(kinds: str, folder: str, settings: Settings | None = None, flags: Sequence[str] = FLAGS) -> Ensemble:
    return Ensemble(kinds, folder, {**SETTINGS, **(settings or {})}, setup=use_both_compilers, flags=flags)


@contextlib.contextmanager
def secure(base: str) -> Iterator[Settings]:
    """Makes clients use TLS, and yields the TLS settings for members. Both kinds use the same certificate."""
    folder = os.path.join(base, "tls")
    subprocess.run([ZOOID, "tls", "init", "--dir", folder, "--member", "localhost,127.0.0.1"], check=True,
                   stdout=subprocess.DEVNULL)
    password = open(os.path.join(folder, "password")).read().strip()
    lines = ["serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "client.portUnification=true",
             "ssl.clientAuth=none", "sslQuorum=true"]
    for ports in ("ssl", "ssl.quorum"):
        for store, file in (("keyStore", "localhost.p12"), ("trustStore", "ca.p12")):
            lines += ["%s.%s.location=%s" % (ports, store, os.path.join(folder, file)),
                      "%s.%s.password=%s" % (ports, store, password)]
    wire.Client.tls = ssl.create_default_context(cafile=os.path.join(folder, "ca.pem"))
    try:
        yield dict(line.split("=", 1) for line in lines)
    finally:
        wire.Client.tls = None
