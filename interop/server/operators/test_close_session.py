"""`DELETE /v1/sessions/ID` through each kind of member."""

import itertools

from harness import wire
from harness.expect import same
from quorum.ensemble.checks import transactions_between

from .test_transfer_leader import ACCESS, SUPER, on_members


def closes_without_a_move(ensemble, vias):
    """A move would disconnect the client early, and a client that reconnects at once would keep its session."""
    observer = ensemble.leader().client()
    for home, via in itertools.product(ensemble.members, vias):
        client = home.client()
        client.create("/held", flags=wire.EPHEMERAL)
        local = via.client()
        local.sync()
        before = observer.call(wire.SET, wire.set_data("/", b"")).zxid
        reply = via.request("DELETE", f"/v1/sessions/{client.id:#x}", Authorization=f"digest {SUPER}")
        same(reply.status, 204, f"closing a session of {home!r} through {via!r}: {reply.text}")
        after = observer.call(wire.SET, wire.set_data("/", b"")).zxid
        same(transactions_between(ensemble, before, after), 2, "the transactions of the close and one write")
        same(observer.exists("/held"), None, "the ephemeral node")
        client.drop()
        local.close()
    observer.close()


@on_members("zzz+z", ACCESS)
def test_a_session_of_any_member_is_closed_through_any_member(ensemble):
    closes_without_a_move(ensemble, ensemble.members)


@on_members("zjj", ACCESS)
def test_a_session_of_a_java_member_is_closed(ensemble):
    closes_without_a_move(ensemble, ensemble.members[:1])
