"""Upgrades, faults, volumes and memory."""

import os
import re
from pathlib import Path

import pytest
import yaml

from deploy.chart.cluster import CHART
from harness import wire
from harness.expect import Failure, note
from harness.process import Process
from harness.server import REPO, ZOOID
from storage.capacity.test_memory import leak

from .node import ADDRESS, RELEASED, RELEASED_COMMIT, RELEASED_VERSION, get, run
from .release import apply, await_log, ip, names, poll, restarts, set_secret, uids, zooid

pytestmark = [pytest.mark.namespaces, pytest.mark.java]


@pytest.mark.skipif(not RELEASED, reason=f"set ZOOID_RELEASED to the binary of {RELEASED_VERSION}")
@pytest.mark.parametrize("fails", [False, True], ids=["healthy", "a pod fails"])
def test_upgrade_from_the_last_release(release, folder, fails):
    def versions():
        return [pod["spec"]["containers"][0]["image"].partition(":")[2] for pod in get("pods")["items"]]

    run("sh", "-c", f"git archive {RELEASED_COMMIT} deploy | tar -x -C {folder}", cwd=REPO)
    release.install(chart=f"{folder}/deploy/chart")
    release.await_members(3)
    assert RELEASED_VERSION in zooid("zk-0", "--version")
    with release.writing():
        if fails:
            with release.failing("zk-1", restart=False):
                release.upgrade()
                poll(lambda: restarts("zk-1") >= 2, "the rollout halts at zk-1")
                assert versions() == [RELEASED_VERSION, *[release.node.version] * 2]
                with pytest.raises(Failure, match="would lose the quorum.*zk-1"):
                    release.upgrade(logLevel="debug")
        else:
            release.upgrade()
        release.await_members(3)
        assert release.node.version in zooid("zk-0", "--version")
        if fails:
            release.scale(1)
            release.await_members(1)
        else:
            run("helm", "rollback", "zk")
            release.await_members(3)
            assert versions() == [RELEASED_VERSION] * 3


def guide_commands(marker):
    blocks = re.findall(r"```sh\n(.*?)```", Path(REPO, "docs/guides/kubernetes.md").read_text(), re.S)
    return next(block for block in blocks if marker in block)


@pytest.mark.parametrize("lost", ["01", "12"])
def test_two_empty_pods_recover(zk, lost):
    zooid("zk-0", "create", "/kept", "data")
    assert [zk.read(pod, "/kept") for pod in names("pods")] == [b"data"] * 3
    pods = [f"zk-{ordinal}" for ordinal in lost]
    volumes, before = set(map(zk.volume, pods)), uids()
    run("kubectl", "delete", "pvc", *(f"data-{pod}" for pod in pods), "--wait=false")
    run("kubectl", "delete", "pod", *pods, "--wait=false")
    poll(lambda: all(uids().get(pod) not in (None, before[pod]) for pod in pods), "new pods")
    zk.await_members(3)
    assert not volumes & set(map(zk.volume, pods))
    assert zk.read(f"zk-{lost[0]}", "/kept") == b"data"


def test_recovery_from_one_volume(zk):
    zooid("zk-1", "create", "/kept", "data")
    run("sh", "-ec", guide_commands("run recover").replace("IMAGE", f"zooid:{zk.node.version}"))
    zk.await_members(3)
    assert zk.read("zk-0", "/kept") == b"data"


def test_deleted_volume_eviction_and_restart_of_all_pods(zk):
    def evict(pod):
        eviction = '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%s"}}' % pod
        run("kubectl", "create", f"--raw=/api/v1/namespaces/default/pods/{pod}/eviction", "--filename=-", input=eviction)

    zooid("zk-0", "create", "/kept", "data")
    with zk.writing():
        run("helm", "test", "zk")
        volume = zk.volume("zk-1")
        run("sh", "-ec", guide_commands("data-zk-1 --wait"))
        zk.await_members(3)
        assert zk.volume("zk-1") != volume and zk.read("zk-1", "/kept") == b"data"
        poll(lambda: get("pdb", "zk")["status"]["disruptionsAllowed"], "the budget allows a drain")
        evict("zk-2")
        with pytest.raises(Failure, match="disruption budget"):
            evict("zk-0")
        zk.await_members(3)
    run("kubectl", "delete", "pods", "--all", "--now")
    zk.await_members(3)
    assert zk.read("zk-0", "/kept") == b"data"


def test_missing_image_is_undone(zk):
    before = uids()
    with zk.writing():
        zk.upgrade(replicaCount=4, image={"tag": "missing", "pullPolicy": "Never"})
        poll(lambda: "ErrImageNeverPull" in run("kubectl", "get", "pods"), "zk-3 waits for its image")
        run("helm", "rollback", "zk")
        zk.await_members(3)
        assert uids() == before
        zk.upgrade(image={"tag": "missing", "pullPolicy": "Never"})
        poll(lambda: "ErrImageNeverPull" in run("kubectl", "get", "pods"), "zk-2 waits for its image")
        zk.upgrade(image={"tag": "", "pullPolicy": "IfNotPresent"})
        zk.await_members(3)
    assert uids() | {"zk-2": before["zk-2"]} == before


def test_enlarging_the_volumes(zk):
    before = uids()
    with zk.writing():
        with pytest.raises(Failure, match="cannot shrink"):
            zk.upgrade(persistence={"size": "8G"})
        with pytest.raises(Failure, match="enlarge-the-volumes") as refusal:
            zk.upgrade(persistence={"size": "16.5Gi"})
        for command in str(refusal.value).split("`")[1::2]:
            run("sh", "-ec", command)
        zk.upgrade(persistence={"size": "16.5Gi"})
        zk.scale(4, "helm")
        zk.await_members(4)
    assert before.items() < uids().items()
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in get("pvc")["items"]] == ["16896Mi"] * 4


def test_further_containers_and_volume_retention(release):
    image = f"zooid:{release.node.version}"
    release.install(
        initContainers=[{"name": "first", "image": image, "args": ["--version"]}],
        sidecars=[{"name": "second", "image": image, "args": ["serve", "--data-dir=/tmp/data", "--client-port=2182",
                                                             "-Dzookeeper.admin.enableServer=false"]}],
        persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"})
    release.await_members(3)
    assert release.node.version in run("kubectl", "logs", "zk-0", "--container=first")
    assert "zookeeper" in zooid("zk-0", "ls", "/", "--server=localhost:2182")
    with release.writing():
        release.scale(1)
        release.await_members(1)
        assert zooid("zk-0", "member", "list", "-c", "/conf/zoo.cfg").count(":3888") == 1
        run("kubectl", "delete", "pvc", "data-zk-1", "data-zk-2")
        release.scale(3)
        release.await_members(3)
    run("helm", "uninstall", "zk")
    poll(lambda: not names("pvc"), "all claims are deleted")


def test_leak_raises_the_alarm_and_kills_no_pod(zk):
    before, client = uids(), wire.Session(2181, host=ip("zk-0"))
    leak(client, batch=50)
    count = len(client.children("/leak"))
    for pod in before:
        await_log(pod, "capacity alarm raised.*memory")
        assert zk.read(pod, f"/leak/{count - 1}") == bytes(10_000)
    note(f"the alarm stopped the leak at {count // 100} MB")
    assert count * 10_000 > 512 << 20
    zooid("zk-0", "cli", "deleteall", "/leak")
    for pod in before:
        await_log(pod, "capacity alarm cleared")
    client.create("/more")
    assert uids() == before and not any(map(restarts, before))


def test_backup_and_restore(release, folder):
    store, key, place = Process(folder), f"{folder}/key", "s3://backups/zk"
    os.makedirs(f"{folder}/buckets/backups")
    access = {"AWS_ACCESS_KEY_ID": "tests", "AWS_SECRET_ACCESS_KEY": "not-a-secret", "AWS_REGION": "us-east-1",
              "AWS_ENDPOINT_URL": f"http://{ADDRESS}:9000", "AWS_ALLOW_HTTP": "true"}
    settings = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_ROOT_USER": "tests", "MINIO_ROOT_PASSWORD": "not-a-secret"}
    store.launch(["minio", "server", "--quiet", f"--address={ADDRESS}:9000", f"{folder}/buckets"], env=os.environ | settings)
    set_secret("storage", access)

    def tool(*words):
        return run(ZOOID, *words, "--backup", place, "--key-file", key, env=os.environ | access)

    def stored():
        try:
            return [int(zxid, 16) for zxid in re.findall(r'"to_zxid": *"0x(\w+)"', tool("backup", "list", "--json"))]
        except Failure:
            return []

    release.install(backup={"place": place, "credentialsSecret": "storage", "publicKeys": run(ZOOID, "backup", "keygen", key).split()})
    release.await_members(3)
    zooid("zk-0", "create", "/stored", "data")
    written = int(re.search(r"cZxid = 0x(\w+)", zooid("zk-0", "cli", "stat", "/stored"))[1], 16)
    poll(lambda: max(stored(), default=0) >= written, "the write is in the backup")
    tool("backup", "verify")
    release.remove()
    release.install(replicaCount=1)
    release.await_members(1)
    tool("restore", "--into", f"{ip('zk-0')}:2181")
    assert release.read("zk-0", "/stored") == b"data"


def bitnami_stateful_set():
    """The parts of Bitnami's chart that affect the server."""
    name, port = "old-zookeeper", "2888:3888"
    servers = " ".join(f"{name}-{i}.{name}-headless.default.svc.cluster.local:{port}::{i + 1}" for i in range(3))
    variables = {"ZOO_DATA_LOG_DIR": "", "ZOO_PORT_NUMBER": "2181", "ZOO_TICK_TIME": "2000", "ZOO_INIT_LIMIT": "10",
                 "ZOO_SYNC_LIMIT": "5", "ZOO_SERVERS": servers, "ZOO_ENABLE_AUTH": "no", "ZOO_HEAP_SIZE": "1024",
                 "ALLOW_ANONYMOUS_LOGIN": "yes"}
    container = {
        "name": "zookeeper", "image": "replaced", "imagePullPolicy": "Never", "command": ["/scripts/setup.sh"],
        "livenessProbe": {"exec": {"command": ["bash", "-ec", "healthcheck.sh"]}, "periodSeconds": 10},
        "readinessProbe": {"exec": {"command": ["bash", "-ec", "healthcheck.sh"]}, "periodSeconds": 10},
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "volumeMounts": [{"name": "data", "mountPath": "/bitnami/zookeeper"}]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
        "serviceName": name + "-headless", "replicas": 0, "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}},
                     "spec": {"containers": [container], "securityContext": {"runAsUser": 1001, "fsGroup": 1001}}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]}}


def test_migration_from_bitnami(release):
    """Runs both procedures of the chart reference, one after the other."""
    name = release.name = "old-zookeeper"
    apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": f"{name}-headless"},
           "spec": {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": {"app": name}}})
    apply(bitnami_stateful_set())
    patch = yaml.safe_load(re.search("```yaml\n(spec:.*?)```", Path(REPO, "docs/reference/chart.md").read_text(), re.S)[1])
    patch["spec"]["template"]["spec"]["containers"][0]["image"] = f"zooid:{release.node.version}"
    run("kubectl", "patch", "statefulset", name, "--patch", yaml.dump(patch))
    release.scale(3)
    release.await_pods(3)
    zooid(f"{name}-0", "create", "/old", "data")
    run("kubectl", "delete", f"statefulset/{name}", f"service/{name}-headless", "--cascade=foreground")
    release.install(fullnameOverride=name, persistence={"claimsOf": "bitnami"})
    release.await_members(3)
    assert release.read(f"{name}-0", "/old") == b"data"


@pytest.mark.parametrize(("chart", "first_id", "claims"), [("cloudpirates", 0, ["data"]), ("confluent", 1, ["datadir", "datalogdir"])])
def test_volumes_of_other_charts(release, chart, first_id, claims):
    release.install(replicaCount=2, persistence={"claimsOf": chart})
    release.await_members(2, first_id)
    release.scale(1)
    release.await_members(1, first_id)
    assert names("pvc") == [f"{claim}-zk-{ordinal}" for claim in claims for ordinal in range(2)]


def test_volumes_copied_to_another_namespace_are_independent(zk):
    def staging(*words):
        return run("kubectl", "--namespace=staging", *words)

    def staging_zooid(*words):
        return staging("exec", "zk-2", "--", "zooid", *words)

    zooid("zk-0", "create", "/orders", "real")
    run("kubectl", "create", "namespace", "staging")
    try:
        run("helm", "install", "zk", CHART, "--namespace=staging", "--wait")
        staging("scale", "statefulset", "zk", "--replicas=0")
        poll(lambda: not staging("get", "pods", "--output=name"), "the staging pods stop")
        for pod in names("pods"):
            target = Path(zk.node.folder, "volumes", staging("get", "pvc", f"data-{pod}", "--output=jsonpath={.spec.volumeName}"))
            run("sh", "-ec", 'rm -r "$1"/* && cp -a "$0"/. "$1"', str(zk.volume(pod)), str(target))
        with zk.writing():
            staging("scale", "statefulset", "zk", "--replicas=3")
            run("kubectl", "rollout", "restart", "statefulset/zk")
            zk.await_members(3)
            staging("rollout", "status", "statefulset/zk", "--timeout=60s")
        assert staging_zooid("get", "/orders").strip() == "real"
        staging_zooid("set", "/orders", "staging")
        assert re.findall(r"headless\.(\w+)", staging_zooid("get", "/zookeeper/config")) == ["staging"] * 3
        assert zk.read("zk-2", "/orders") == b"real" and "staging" not in zk.membership()
    finally:
        staging("delete", "--all", "statefulsets,pods,pvc", "--now")
