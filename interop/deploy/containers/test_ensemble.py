"""Three pods discover each other, restart with new addresses, scale, and lose their volumes."""

import contextlib
import re
import shutil
from typing import Self

import pytest

from harness import wire
from harness.expect import eventually, note, same
from harness.server import AGAINST_JAVA, ZOOID

from .load import MAX_PAUSE_S, roll
from .pods import NAMES, Pod

pytestmark = [pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper has no such options")]


class StatefulSet:
    """Three running pods."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.members = [Pod(folder, number) for number in range(3)]

    def __enter__(self) -> Self:
        try:
            for pod in self.members:
                pod.start()
            for pod in self.members:
                pod.ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for pod in self.members:
            pod.remove()

    def client(self) -> wire.Client:
        return self.members[0].client()

    def listed(self) -> dict[int, str]:
        """The role of each member in the list that is in force."""
        client = self.client()
        text = client.get("/zookeeper/config").decode()
        client.close()
        # Curator would replace its connect string by client addresses.
        assert ";" not in text
        found = re.findall(r"^server\.(\d+)=zk-\d+\.zk\.test:2888:3888:(\w+)$", text, re.MULTILINE)
        return {int(sid): role for sid, role in found}


@pytest.fixture
def ensemble(shared):
    return shared("pods", StatefulSet)


def test_probes(ensemble: StatefulSet) -> None:
    pod = ensemble.members[0]
    for word in ("live", "ready"):
        same(pod.inside(ZOOID, word).returncode, 0, word)
    for other in ensemble.members[1:]:
        other.stop()
    eventually(lambda: pod.inside(ZOOID, "ready").returncode == 1, "not ready without a quorum")
    same(pod.inside(ZOOID, "live").returncode, 0, "live without a quorum")
    for other in ensemble.members[1:]:
        other.start()
    for other in ensemble.members:
        other.ready()


def test_orphans_are_reaped(ensemble: StatefulSet) -> None:
    """The first process of a container inherits those whose parents have ended."""
    pod = ensemble.members[0]
    pod.inside("sh", "-c", "sleep 0.1 & exit")
    states = ["sh", "-c", "cat /proc/[0-9]*/stat"]
    eventually(lambda: not re.search(r"\(sleep\)", pod.inside(*states).stdout), "the orphan is gone")


def test_rolling_restart_under_load(ensemble: StatefulSet) -> None:
    note(roll(ensemble.members, 1))


@pytest.mark.slow
def test_rolling_restarts_barely_pause_writes(ensemble: StatefulSet, rounds: int | None) -> None:
    note(roll(ensemble.members, rounds or 10, MAX_PAUSE_S))


def test_scaling_up_and_down(ensemble: StatefulSet) -> None:
    three = {sid: "participant" for sid in (1, 2, 3)}
    same(ensemble.listed(), three, "members")
    for number in (3, 4):
        ensemble.members.append(Pod(ensemble.folder, number))
        ensemble.members[-1].start()
    eventually(lambda: ensemble.listed() == {sid: "participant" for sid in range(1, 6)}, "five voters")
    for _ in range(2):
        pod = ensemble.members[-1]
        pod.ready()
        left = pod.inside(ZOOID, "leave", "--data-dir", pod.volume)
        same((left.returncode, left.stderr), (0, ""), "`zooid leave`")
        same(pod.stop(), 0, "exit code of %r" % pod)
        ensemble.members.pop().remove()
    same(ensemble.listed(), three, "members")


def test_stopped_member_is_removed_through_another(ensemble: StatefulSet) -> None:
    ensemble.members.append(Pod(ensemble.folder, 6))
    ensemble.members[-1].start()
    eventually(lambda: ensemble.listed() == {sid: "participant" for sid in (1, 2, 3, 7)}, "four voters")
    ensemble.members.pop().remove()
    pod = ensemble.members[0]
    for attempt in ("a member", "no longer a member"):
        left = pod.inside(ZOOID, "leave", "--data-dir", pod.volume, "--id", "7")
        same((left.returncode, left.stderr), (0, ""), attempt)
        same(sorted(ensemble.listed()), [1, 2, 3], attempt)


def test_dns_records_appear_late(ensemble: StatefulSet) -> None:
    """A new member finds one follower alone, and the others later."""
    follower = next(pod for pod in ensemble.members if pod.mode() == "follower")
    hidden = {name: NAMES.pop(name) for name in list(NAMES) if NAMES[name] != follower.ip}
    new = Pod(ensemble.folder, 5)
    ensemble.members.append(new)
    try:
        new.start()
        eventually(lambda: "starting Zooid mode=ensemble" in new.log(), "it has begun")
    finally:
        NAMES.update(hidden)
    eventually(lambda: ensemble.listed() == {sid: "participant" for sid in (1, 2, 3, 6)}, "four voters")
    new.ready()
    same(new.inside(ZOOID, "leave", "--data-dir", new.volume).returncode, 0, "`zooid leave`")
    ensemble.members.pop().remove()


def test_all_pods_restart_at_once(ensemble: StatefulSet) -> None:
    """As when all nodes of a cluster restart: the addresses are new, and the lists in the volumes are all they know."""
    client = ensemble.client()
    client.create("/before", b"all")
    client.close()
    for pod in ensemble.members:
        pod.kill()
    for pod in ensemble.members:
        pod.start()
    for pod in ensemble.members:
        pod.ready()
    client = ensemble.client()
    same(client.get("/before"), b"all", "data")
    client.close()


def test_lost_volume(ensemble: StatefulSet) -> None:
    client = ensemble.client()
    client.create("/kept", b"all")
    client.close()
    pod = ensemble.members[2]
    pod.stop()
    pod.lose_volume()
    pod.start()
    pod.ready()
    client = pod.client()
    client.call(wire.SYNC, wire.buffer("/"))
    same(client.get("/kept"), b"all", "data")
    client.close()
    eventually(lambda: ensemble.listed() == {sid: "participant" for sid in (1, 2, 3)}, "three voters")


def test_bootstrap_waits_for_all_members(ensemble: StatefulSet) -> None:
    """The first members wait for the last of them, also those that have restarted meanwhile."""
    first, second, third = ensemble.members
    for pod in ensemble.members:
        pod.stop()
        pod.lose_volume()
    for pod in (first, second, first):
        if pod.process:
            same(pod.stop(), 0, "exit code of one that waits")
        since = pod.log_size()
        pod.start()
        eventually(lambda: "waiting for" in pod.log(since), "%r waits" % pod)
    same([first.inside(ZOOID, word).returncode for word in ("live", "ready")], [0, 1], "live and ready of one that waits")
    third.start()
    for pod in ensemble.members:
        pod.ready()


@pytest.mark.parametrize("volumes", [3, pytest.param(1, marks=pytest.mark.full)])
def test_copied_volumes_form_an_independent_ensemble(ensemble: StatefulSet, folder: str, volumes: int) -> None:
    path = f"/copied-{volumes}"
    with contextlib.closing(ensemble.client()) as client:
        client.create(path, b"original")
    with contextlib.ExitStack() as stack:
        copies = [Pod(folder, number, "zk.staging") for number in range(3)]
        for pod in copies:
            stack.callback(pod.remove)
        for pod, copy in list(zip(ensemble.members, copies))[:volumes]:
            pod.stop()
            shutil.copytree(pod.volume, copy.volume, dirs_exist_ok=True)
            pod.start()
            pod.ready()
        # The ID of a stopped member is free for a copy to take.
        ensemble.members[2].stop()
        for pod in copies:
            pod.start()
        with contextlib.closing(copies[2].client()) as client:
            same(client.get(path), b"original", "the copied data")
            client.set(path, b"staging")
            same(re.findall(r"=([^:]+):", client.get("/zookeeper/config").decode()), [f"zk-{at}.zk.staging" for at in range(3)], "hosts")
        ensemble.members[2].start()
        with contextlib.closing(ensemble.members[2].client()) as client:
            client.call(wire.SYNC, wire.buffer("/"))
            same(client.get(path), b"original", "the original data")
        same(ensemble.listed(), dict.fromkeys((1, 2, 3), "participant"), "the original members")


def test_two_lost_volumes(ensemble: StatefulSet) -> None:
    """The two must not begin anew without the third, which has the data."""
    first, second, third = ensemble.members
    client = third.client()
    client.create("/third", b"all")
    client.close()
    for pod in ensemble.members:
        pod.stop()
    since = {}
    for pod in (first, second):
        pod.lose_volume()
        since[pod] = pod.log_size()
        pod.start(variables=("KUBERNETES_SERVICE_HOST=127.0.0.1",))
    for pod in (first, second):
        eventually(lambda: re.search("waiting for .*zk-2.zk.test", pod.log(since[pod])), "%r waits for zk-2" % pod)
    same([pod.mode() for pod in (first, second)], [None, None], "modes without the third")
    third.start()
    eventually(lambda: any("may have been lost" in pod.log(at) for pod, at in since.items()), "the report of possible loss")
    for pod in (first, second):
        pod.ready()
        client = pod.client()
        client.call(wire.SYNC, wire.buffer("/"))
        same(client.get("/third"), b"all", "data of %r" % pod)
        client.close()
    eventually(lambda: ensemble.listed() == {sid: "participant" for sid in (1, 2, 3)}, "three voters")
