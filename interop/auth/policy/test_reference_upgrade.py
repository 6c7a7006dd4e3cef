"""The reference deployment keeps its clients through an upgrade from the previous release, and through the rollback."""

import pytest

from harness import network
from harness.access_rules import public_password
from harness.expect import eventually
from harness.hosts.fixtures import package, reference
from harness.hosts.packaged import PROGRAMS
from harness.hosts.writer import SessionWriter
from harness.server import ZOOID

from .test_policy import released

__all__ = ["package", "reference"]

pytestmark = [pytest.mark.namespaces, pytest.mark.slow]


def install(binary):
    """Replaces the package's binary. A running server keeps the earlier one."""
    network.command("mount", "--bind", binary, str(PROGRAMS / "zooid"))


def roll(site, binary):
    install(binary)
    for host in sorted(site.members, key=site.leader().__eq__):
        eventually(lambda sid=host[-1]: site.shell(f"zooid status --may-stop {sid}").returncode == 0, site.status)
        site.run("systemctl restart zooid", host)
        site.wait_healthy()
        site.wait_for_writes()
    assert site.status().count("Zooid " + site.run("zooid --version").split()[1]) == len(site.members), site.status()


def has_secret_password(client):
    session, password = client.client_id
    return password != public_password(session)


def test_clients_keep_their_sessions_and_writes(reference):
    install(released())
    site = reference()
    site.run("printf secret | zooid user add billing && zooid subtree-acl set /billing sasl:billing:cdrwa")
    writer = SessionWriter(site.kazoo())
    assert not has_secret_password(writer.client)

    roll(site, ZOOID)
    holder = eventually(lambda: client if has_secret_password(client := site.kazoo()) else None, "a secret password")
    holder.create("/lock", ephemeral=True)
    owner = holder.client_id[0]

    for binary in released(), ZOOID:
        roll(site, binary)
        assert holder.retry(holder.exists, "/lock").ephemeralOwner == owner == holder.client_id[0]
    site.run("zooid create /open --cert prod/tls/app.pem")
    assert site.shell("zooid create /billing --cert prod/tls/app.pem").returncode != 0
    writer.close()
    for host in site.members:
        writer.verify(site.kazoo(host), host)
