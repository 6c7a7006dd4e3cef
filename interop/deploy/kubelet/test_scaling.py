"""Changing the number of replicas changes the membership, and retained volumes do no harm."""

import contextlib

import pytest

from harness.access_rules import admits
from harness.expect import Failure

from .node import run
from .release import await_log, ip, names, poll, uids, zooid

pytestmark = [pytest.mark.namespaces, pytest.mark.java]


@pytest.mark.parametrize("method", ["kubectl", "helm", "apply"])
def test_scaling_3_5_3_1_3(release, method):
    if method == "apply":
        release.scale(3, method)
    else:
        release.install()
    release.await_members(3)
    zooid("zk-0", "create", "/size")
    first = uids()["zk-0"]
    with release.writing():
        for count in 5, 3, 1, 3:
            release.scale(count, method)
            release.await_members(count)
            zooid("zk-0", "set", "/size", str(count))
            assert {release.read(pod, "/size") for pod in names("pods")} == {b"%d" % count}
            # The next step removes the leader, except with Helm.
            if count > 1:
                zooid("zk-0", "transfer-leader", "1" if method == "helm" else str(count), "-c", "/conf/zoo.cfg")
    assert uids()["zk-0"] == first
    poll(lambda: is_healthy("3 of 3"), "`zooid status` finds all members")


def is_healthy(voters):
    with contextlib.suppress(Failure):
        return f"Healthy: {voters}" in zooid("zk-0", "status")


def test_degraded_scale_down_and_one_with_a_rollout(release):
    release.install(replicaCount=5)
    release.await_members(5)
    with release.writing():
        # No running pod stops, so the leader must notice the change.
        with release.failing("zk-3", "zk-4"):
            release.scale(3, "helm")
            release.await_members(3)
        release.upgrade(replicaCount=1, config={"snapCount": 50000})
        release.await_members(1)
        # The volumes of zk-3 and zk-4 still list five voters.
        release.scale(5, "helm")
        release.await_members(5)


def test_scaling_back_restores_the_quorum(zk):
    with zk.failing("zk-0"):
        zooid("zk-1", "create", "/late", "not on zk-0")
        with pytest.raises(Failure, match="would lose the quorum"):
            zk.scale(1, "helm")
        zk.scale(1)
        poll(lambda: names("pods") == ["zk-0"], "the surplus pods stop")
    await_log("zk-0", "client port is open")
    with pytest.raises(Failure, match="not currently serving"):
        zooid("zk-0", "ready")
    zk.scale(3)
    zk.await_members(3)
    assert zk.read("zk-0", "/late") == b"not on zk-0"


def test_stopped_ensemble_keeps_its_data_and_gets_no_rival(zk):
    zooid("zk-0", "create", "/kept", "data")
    zk.scale(0, "helm")
    zk.await_pods(0)
    run("kubectl", "delete", "pvc", "data-zk-0")
    zk.scale(1, "helm")
    await_log("zk-0", "waiting for zk-1.*its volume may have data")
    zk.scale(3, "helm")
    zk.await_members(3)
    assert zk.read("zk-0", "/kept") == b"data"


def test_removed_members_do_not_serve_old_data(zk):
    zk.scale(1, "helm")
    zk.await_members(1)
    zooid("zk-0", "create", "/late", "only on zk-0")
    with zk.failing("zk-0"):
        zk.scale(3, "helm")
        for pod in "zk-1", "zk-2":
            poll(lambda: "not currently serving" in probe_failures(pod), f"the kubelet finds {pod} without a quorum")
        for pod in "zk-1", "zk-2":
            assert admits(ip(pod), None) is None
    zk.await_members(3)
    assert zk.read("zk-2", "/late") == b"only on zk-0"


def probe_failures(pod):
    return run("kubectl", "get", "events", f"--field-selector=involvedObject.uid={uids().get(pod)}")


def test_scale_up_after_logins_were_required(zk):
    login = "app", "secret"
    zooid("zk-0", "user", "add", "app", "-c", "/conf/zoo.cfg", input="secret")
    with zk.writing(login=login):
        zooid("zk-0", "reload", "--set", "sessionRequireClientSASLAuth=true", "-c", "/conf/zoo.cfg")
        zk.scale(5)
        zk.await_members(5)
        for pod in "zk-3", "zk-4":
            assert admits(ip(pod), login) and not admits(ip(pod), None)
        zk.scale(3)
        zk.await_members(3)


def test_without_the_api_members_leave_on_request(release):
    release.install(rbac={"create": False})
    await_log("zk-0", "403.*kubernetesApi.enabled=false")
    run("helm", "uninstall", "zk")
    release.install(kubernetesApi={"enabled": False})
    release.await_members(3)
    with release.writing():
        with pytest.raises(Failure, match="zooid leave") as refusal:
            release.scale(2, "helm")
        for command in str(refusal.value).split("`")[1::2]:
            run(*command.split())
        release.scale(2, "helm")
        release.await_members(2)
