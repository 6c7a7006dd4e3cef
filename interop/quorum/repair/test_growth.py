"""Growing from one server to three keeps the data in every start order."""

from itertools import permutations

import pytest

from harness.expect import eventually
from harness.plugin import full
from harness.server import Server

from .cluster import advice, count_in_copy, fill, follow, preserved

pytestmark = pytest.mark.namespaces

ORDERS = ["".join(order) for order in permutations("123")]
ORIGINS = ("standalone", "one_member")
SAMPLE = [("standalone", "321", "together")]
CASES = [(origin, order, pace) for origin in ORIGINS for order in ORDERS for pace in ("together", "in_turn")]


def run_alone(member, origin):
    if origin == "one_member":
        member.settings["standaloneEnabled"] = "false"
    member.start([member] if origin == "one_member" else [])
    fill(member.wait_ready(), "/old", 20)
    member.stop()


def grow(cluster, order, pace):
    for sid in order:
        member = cluster.members[int(sid) - 1]
        cluster.start(member)
        if pace == "in_turn":
            eventually(lambda: Server.word(member, "srvr"), member.log_tail)
            if len(cluster.running()) == 2:
                cluster.wait_ready()
    # A client of the two empty members would make their tree a history of its own.
    cluster.members[0].wait_ready()
    cluster.require_nodes(old=20)


@pytest.mark.parametrize("origin, order, pace", [case if case in SAMPLE else full(*case) for case in CASES])
def test_growth_keeps_the_data(cluster, origin, order, pace):
    run_alone(cluster.members[0], origin)
    grow(cluster, order, pace)
    cluster.require_healthy()


@pytest.mark.full
@pytest.mark.parametrize("origin", ORIGINS)
def test_old_server_stays_out_if_the_new_members_have_taken_writes(cluster, origin):
    old, *new = cluster.members
    run_alone(old, origin)
    fill(cluster.serve(*new), "/new", 30)
    cluster.start(old)
    cluster.wait_for_finding(r"server\.1.*is foreign")
    assert old.mode() is None

    command = advice(cluster.findings, "reset")
    for member in new:
        follow(member, command)
    cluster.serve(*new)
    cluster.require_nodes(old=20, new=0)
    assert count_in_copy(preserved(new[-1])[-1], "/new") == 30


@pytest.mark.full
def test_snapshot_of_the_empty_members_does_not_outrank_the_data(deploy):
    cluster = deploy()
    old, *new = cluster.members
    run_alone(old, "standalone")
    cluster.serve(*new)
    for member in new:
        assert member.request("GET", "/commands/snapshot", Authorization=cluster.authorization).status == 200
    cluster.stop()
    grow(cluster, "321", "in_turn")
    cluster.restart_all()
    cluster.require_nodes(old=20)
    cluster.require_healthy()
