"""Members that know each other only by public addresses, which no host has on an interface."""

import pytest

from harness import network
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import full, on

pytestmark = pytest.mark.namespaces

PRIVATE, PUBLIC = "127.0.1.%d", "10.98.0.%d"


@pytest.fixture(scope="module", autouse=True)
def translation():
    network.prepare()
    network.command("ip", "link", "add", "v0", "type", "veth", "peer", "name", "v1")
    for end in ("v0", "v1"):
        network.command("ip", "link", "set", end, "up")
    network.command("ip", "address", "add", PUBLIC % 99 + "/24", "dev", "v0")
    rules = [f"add rule ip nat out ip daddr {PUBLIC % sid} dnat to {PRIVATE % sid}" for sid in (1, 2, 3)]
    chain = ["add table ip nat", "add chain ip nat out { type nat hook output priority -100; }"]
    network.command("nft", "-f", "-", text="\n".join([*chain, *rules, ""]))


@pytest.fixture
def ensemble(request, folder):
    members = Ensemble(request.param.kinds, folder)
    yield members
    members.end()


@on("zzz", full("jjj"), full("zzj"), full("jjz"))
@pytest.mark.parametrize(("own", "settings"), [
    (PRIVATE, {}),
    pytest.param("0.0.0.0%.0s", {}, marks=pytest.mark.full),
    (PUBLIC, {"quorumListenOnAllIPs": "true", "reconfigEnabled": "true"}),
], ids=["private", "wildcard", "public"])
def test_members_behind_nat_survive_restarts_and_a_new_disk(ensemble, own, settings):
    for member in ensemble.members:
        member.settings.update(settings)
        member.start([f"server.{it.sid}={(own if it is member else PUBLIC) % it.sid}:{it.quorum_port}:{it.election_port}"
                      for it in ensemble.members])
    ensemble.wait_ready().client().create("/kept", b"1")
    for member in reversed(ensemble.members):
        member.stop()
        if member.sid == 2:
            member.wipe()
        eventually(lambda: all(it.mode() for it in ensemble.running()), "the others serve")
        member.start_as_configured()
        ensemble.wait_ready()
        assert member.read("/kept") == b"1"
