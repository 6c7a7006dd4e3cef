"""Two voters with an oracle each (`oraclePath`). A lone voter continues only if its oracle says 1."""

import os

from harness import wire
from harness.expect import eventually, require, same
from harness.plugin import full, on
from quorum.ensemble.checks import same_trees

from .masters import use_own_address


def set_oracle(member, answer):
    path = member.settings["oraclePath"]
    with open(path + ".new", "w") as file:
        file.write("%d\n" % answer)
    os.replace(path + ".new", path)


def add_oracle(member):
    use_own_address(member)
    member.settings["oraclePath"] = os.path.join(member.folder, "oracle")
    set_oracle(member, 0)


pytestmark = on("zz", full("zj"), full("jz"), against_java="jj", setup=add_oracle)


def peer_of(ensemble, member):
    return ensemble.members[1 - ensemble.members.index(member)]


def write(member, path, data=b""):
    client = eventually(lambda: attempt(member), "%r takes a client" % member)
    client.create(path, data)
    client.close()


def attempt(member):
    try:
        return member.client()
    except wire.Gone:
        return None


def test_leader_stops_without_permission(ensemble):
    leader = ensemble.wait_ready()
    other = peer_of(ensemble, leader)
    other.kill()
    eventually(lambda: leader.mode() is None, "%r stops" % leader)
    ensemble.start(other)
    ensemble.wait_ready()


def test_leader_continues_alone(ensemble):
    leader = ensemble.wait_ready()
    other = peer_of(ensemble, leader)
    write(leader, "/by-two", b"2")
    set_oracle(leader, 1)
    other.kill()
    write(leader, "/by-the-leader", b"1")
    same(leader.mode(), "leader", "mode of %r" % leader)
    ensemble.start(other)
    require(ensemble.wait_ready() is leader, "%r leads on" % leader)
    same(other.read("/by-the-leader"), b"1", "what was written without %r" % other)
    set_oracle(leader, 0)
    same_trees(ensemble)


def test_follower_takes_over(ensemble):
    # Both start anew: what a Java server that has led knows of its oracle is not asked again.
    leader = ensemble.restart_all()
    other = peer_of(ensemble, leader)
    set_oracle(other, 1)
    leader.kill()
    write(other, "/by-the-follower", b"1")
    same(other.mode(), "leader", "mode of %r" % other)
    ensemble.start(leader)
    require(ensemble.wait_ready() is other, "%r leads on: %s" % (other, ensemble.state()))
    same(leader.read("/by-the-follower"), b"1", "what was written without %r" % leader)
    set_oracle(other, 0)
    same_trees(ensemble)


def test_late_permission(ensemble):
    leader = ensemble.restart_all()
    other = peer_of(ensemble, leader)
    leader.kill()
    eventually(lambda: other.mode() is None, "%r stops" % other)
    set_oracle(other, 1)
    eventually(lambda: other.mode() == "leader", "%r leads" % other, 120)
    ensemble.start(leader)
    ensemble.wait_ready()
    set_oracle(other, 0)
