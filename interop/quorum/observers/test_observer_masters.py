"""Observers that connect to followers. Each test leaves the ensemble healthy."""

import contextlib
import time

import pytest

from harness import wire
from harness.expect import eventually, require, same
from harness.plugin import full, on
from quorum.ensemble import test_ensemble as replication
from quorum.ensemble.checks import fill, same_trees, sync
from quorum.reconfig.members import connect, reconfig

from .masters import master_of, synced_observers, with_observer_masters

on_all = on("zzz+z", "zzz+j", "jjj+z", full("zjz+jz"), against_java="jjj+j", factory=with_observer_masters)
sampled_on_zooid = on("zzz+z", *map(full, ("zzz+j", "jjj+z", "zjz+jz")), against_java="jjj+j", factory=with_observer_masters)

SHORT_MS = 6000


@on_all
def test_observers_connect_to_followers(ensemble):
    """The leader has nothing to do with them, and says so."""
    leader = ensemble.wait_ready()
    same(synced_observers(leader), 0, "observers at the leader %r" % leader)
    same(leader.monitor().get("zk_learners"), str(len(ensemble.followers())), "learners of %r" % leader)
    for observer in ensemble.observers:
        master = master_of(ensemble, observer)
        require(master is not leader and master in ensemble.voters, "%r is with %r" % (observer, master))
        same(observer.monitor()["zk_server_state"], "observer", "state of %r" % observer)
        require(synced_observers(master) > 0, "%r says it has none" % master)


# Session moves are left out: the leader sees no move between a follower and that follower's observer.
@on_all
@pytest.mark.parametrize("test", [
    replication.test_writes_through_each_member, replication.test_sync_reads_what_another_member_acknowledged,
    replication.test_ephemeral_and_sequential_nodes, replication.test_watches_across_members, replication.test_multi,
    replication.test_trees_are_equal], ids=lambda test: test.__name__.removeprefix("test_"))
def test_replication(ensemble, test):
    test(ensemble)


def speak(clients, seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for client in clients:
            client.ping()
        time.sleep(0.1)


@sampled_on_zooid
def test_sessions_are_tracked_through_the_master(ensemble):
    """Sessions of observers' clients live while these speak, and end when they are silent."""
    held = {observer: observer.client(timeout_ms=SHORT_MS) for observer in ensemble.observers}
    paths = {observer: "/through-%r-%x" % (observer, client.id) for observer, client in held.items()}
    for observer, client in held.items():
        client.create(paths[observer], flags=wire.EPHEMERAL)
    speak(held.values(), 1.3 * SHORT_MS / 1000)
    # And those that come from another member: the leader is asked, by way of the master.
    moved = []
    for observer in ensemble.observers:
        away = ensemble.leader().client(timeout_ms=SHORT_MS)
        away.drop()
        moved.append(observer.client(timeout_ms=SHORT_MS, session=(away.id, away.password)))
        require(moved[-1].id, "a session that moved to %r" % observer)
        speak([*held.values(), *moved], 0.5)
    for observer, client in held.items():
        same(client.exists(paths[observer])["ephemeralOwner"], client.id, "owner of %s" % paths[observer])
    for client in (*held.values(), *moved):
        client.drop()
    watcher = ensemble.leader().client()
    for observer, client in held.items():
        eventually(lambda: watcher.exists(paths[observer]) is None, "the end of a silent session of %r" % observer)
        # Until the observer has applied it, it closes each connection that names the session.
        near = observer.client()
        eventually(lambda: near.exists(paths[observer]) is None, "the same end at %r" % observer)
        near.close()
        gone = observer.client(session=(client.id, client.password))
        same(gone.id, 0, "an expired session at %r" % observer)
        gone.drop()
    watcher.close()


@on("zzz+z", "zzz+j", full("zjz+jz"), against_java=None, factory=with_observer_masters)
def test_a_write_does_not_follow_its_session(ensemble):
    """A session moves between an observer and its master, and its previous connection still writes."""
    # Only a Zooid master rejects the write, so no observer may have another choice.
    java = [member for member in ensemble.followers() if member.is_java]
    for member in java:
        member.kill()
    ensemble.wait_ready()
    for observer in ensemble.observers:
        for is_to_master in (False, True):
            master = master_of(ensemble, observer)
            first, second = (observer, master) if is_to_master else (master, observer)
            old = first.client()
            new = second.client(session=(old.id, old.password))
            path = f"/late-{old.id:x}"
            with pytest.raises(wire.Gone):
                old.create(path)
            new.create(path)
            old.drop()
            new.close()
    for member in java:
        ensemble.start(member)
    ensemble.wait_ready()
    same_trees(ensemble)


@on_all
def test_diff_sync(ensemble):
    """An observer that was away gets what it lacks."""
    for observer in ensemble.observers:
        ensemble.wait_in_sync()
        observer.kill()
        leader = ensemble.wait_ready()
        fill(leader, "/without-%r" % observer, 20)
        ensemble.wait_in_sync()
        same(ensemble.rejoin(observer)[:1], ["DIFF"], "how %r was brought up" % observer)
    same_trees(ensemble)


@sampled_on_zooid
def test_snap_sync(ensemble):
    """An observer with an empty disk gets the whole state from followers whose logs do not begin at the beginning."""
    fill(ensemble.leader(), "/for-snapshots", 250)
    ensemble.restart_all(purged=True)
    for observer in ensemble.observers:
        observer.kill()
        observer.wipe()
        same(ensemble.rejoin(observer)[:1], ["SNAP"], "how %r was brought up" % observer)
    same_trees(ensemble)


def again(observer, client):
    """The session of a client that was disconnected, at the same observer."""
    def back():
        with contextlib.suppress(wire.Gone):
            return observer.client(session=(client.id, client.password))
    client.drop()
    renewed = eventually(back, "%r takes the client back" % observer)
    same(renewed.id, client.id, "session at %r" % observer)
    return renewed


def goes_on(ensemble, observer, lost):
    """A client of the observer outlives the end of that member: session, ephemeral node, watch and writes."""
    client = observer.client()
    path = "/outlives-%r-%r-%x" % (lost, observer, client.id)
    client.create(path, b"0", flags=wire.EPHEMERAL)
    lost.kill()
    client = again(observer, client)
    ensemble.wait_ready()
    same(client.exists(path, watch=True)["ephemeralOwner"], client.id, "owner of %s" % path)
    leader = ensemble.leader()
    other = leader.client()
    other.set(path, b"1")
    same(client.await_events(1)[0][2], path, "what the watch tells")
    same(client.get(path), b"1", "data of %s" % path)
    client.close()
    sync(leader, other)
    same(other.exists(path), None, "the node of a closed session")
    other.close()


@sampled_on_zooid
def test_killed_master(ensemble):
    for observer in ensemble.observers:
        master = master_of(ensemble, observer)
        goes_on(ensemble, observer, master)
        require(master_of(ensemble, observer) is not master, "%r is with the dead" % observer)
        ensemble.start(master)
        ensemble.wait_ready()
    same_trees(ensemble)


@sampled_on_zooid
def test_killed_leader(ensemble):
    leader = ensemble.wait_ready()
    goes_on(ensemble, ensemble.observers[0], leader)
    ensemble.start(leader)
    ensemble.wait_ready()
    same_trees(ensemble)


@on_all
def test_reconfiguration_reaches_observers(ensemble):
    """Observers hear of a new list of members from their masters."""
    leader = ensemble.wait_ready()
    masters = [master_of(ensemble, observer) for observer in ensemble.observers]
    require(masters and leader not in masters, "no observer is behind a follower: %s" % masters)
    followers = [member for member in ensemble.voters if member is not leader]
    session = connect(leader)

    def known(text):
        def everywhere():
            for observer in ensemble.observers:
                with contextlib.closing(observer.client()) as client:
                    if client.get("/zookeeper/config").decode() != text:
                        return False
            return True
        eventually(everywhere, "observers know %r" % text)
    # Adding a current member creates a new version too, so there is a change even if every follower is a master.
    member = next((follower for follower in followers if follower not in masters), followers[0])
    if member not in masters:
        text, _ = reconfig(session, leaving=str(member.sid))
        require("server.%d=" % member.sid not in text, text)
        known(text)
    before = session.get("/zookeeper/config").decode()
    text, _ = reconfig(session, joining=member.line())
    require("server.%d=" % member.sid in text and text != before, text)
    known(text)
    session.drop()
    ensemble.wait_ready()
    same_trees(ensemble)
