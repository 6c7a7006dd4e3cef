"""The life of a StatefulSet: Kubernetes' own controllers, and real members in what stands in for its nodes."""

import contextlib
import json
import os
import re
import socket
import ssl
import subprocess
import urllib.error

import pytest
import yaml

from deploy.containers.pods import prepare
from harness import wire
from harness.expect import Failure, eventually, free_ports, note, require, same
from harness.network import BRIDGE_ADDRESS
from harness.server import AGAINST_JAVA, ZOOID

from .cluster import CHART, Cluster, Object, Part
from .kubelet import CLAIMS, NOWHERE, PODS, SECRETS, Kubelet, Pod


def install_minio(_config):
    subprocess.run([os.path.join(os.path.dirname(__file__), "install"), "minio"], check=True)


pytestmark = [
    pytest.mark.slow,
    pytest.mark.namespaces(on_host=install_minio),
    pytest.mark.skipif(AGAINST_JAVA, reason="the chart starts Zooid"),
]

SETS = "/apis/apps/v1/namespaces/default/statefulsets"
CONTROLLERS = ",".join(name + "-controller" for name in (
    "statefulset", "job", "disruption", "garbage-collector", "node-lifecycle", "taint-eviction",
    "pod-garbage-collector"))


class Life:
    """One release."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.kubelet = Kubelet(cluster)
        self.values: Object = {}
        self.name = "zk"
        """Of the StatefulSet."""
        self.folder = cluster.folder

    def begin(self) -> None:
        cluster = self.cluster
        port, = free_ports(1)
        cluster.controllers.start(
            f"--kubeconfig={cluster.config}", f"--controllers={CONTROLLERS}", "--leader-elect=false",
            # Nodes here say once how they are.
            "--node-monitor-grace-period=1h",
            "--bind-address=127.0.0.1", f"--secure-port={port}", "--cert-dir=certificates")
        self.kubelet.join_nodes()
        self.kubelet.start()

    def helm(self, word: str, *flags: str, **values: object) -> None:
        self.values.update(values)
        path = os.path.join(self.cluster.folder, "values.json")
        with open(path, "w") as file:
            json.dump(self.values, file)
        self.cluster.helm(word, "zk", CHART, "--values=" + path, *flags)

    def uninstall(self) -> None:
        """With all data."""
        self.cluster.helm("uninstall", "zk", "--wait")
        eventually(lambda: not self.kubelet.pods, "all pods have ended")
        self.cluster.call("DELETE", CLAIMS)
        self.name, self.values = "zk", {}

    def serve(self, count: int) -> None:
        """Until so many members are there, and all are ready."""
        def all_ready() -> bool:
            require(not self.kubelet.wrong, lambda: "; ".join(self.kubelet.wrong))
            found = self.cluster.call("GET", f"{SETS}/{self.name}")
            status, wanted = found["status"], found["metadata"]["generation"]
            return bool(status.get("observedGeneration") == wanted and status["replicas"] == count
                        and status.get("readyReplicas") == status.get("updatedReplicas") == count
                        and status["currentRevision"] == status["updateRevision"]
                        and len(self.kubelet.ready()) == count)
        eventually(all_ready, lambda: "%d members are ready, but %s" % (count, sorted(self.kubelet.ready())))

    def client(self) -> "wire.Client":
        """It may have to wait for an election."""
        def connected() -> "list[wire.Client]":
            try:
                return [wire.Client(2181, host=self.member(self.name + "-0").ip)]
            except wire.Gone:
                return []
        return eventually(connected, "a client is served")[0]

    def write(self, path: str) -> None:
        client = self.client()
        client.create(path, b"all")
        client.close()

    def epoch(self) -> int:
        """One more for each leader."""
        self.client().close()
        return int(eventually(lambda: self.member(self.name + "-0").srvr("Zxid"), "a zxid"), 16) >> 32

    def member(self, name: str) -> Pod:
        found: list[Pod] = eventually(lambda: [pod for pod in self.kubelet.ready().values() if pod.name == name],
                                      name + " is ready")
        return found[0]

    def voters(self, count: int, first: int = 1) -> None:
        def listed() -> bool:
            client = self.client()
            text = client.get("/zookeeper/config").decode()
            client.close()
            found = re.findall(r"^server\.(\d+)=\S+:participant", text, re.M)
            return sorted(found) == [str(number) for number in range(first, first + count)]
        eventually(listed, f"{count} voters")

    @contextlib.contextmanager
    def without(self, *names: str):
        """Turns off the nodes of these pods, and marks the pods unready as the node controller would."""
        nodes = {name: self.member(name).node for name in names}
        for name, node in nodes.items():
            self.kubelet.lose_node(node)
            self.cluster.status(f"{PODS}/{name}", {"conditions": [{"type": "Ready", "status": "False"}]})
        others = list(self.kubelet.pods.values())
        eventually(lambda: any(pod.srvr("Mode") == "leader" for pod in others), "the others have a leader")
        eventually(lambda: all(pod.last_said["conditions"][0]["status"] == "True" for pod in others), "the others are ready")
        yield
        for name in reversed(names):
            self.cluster.call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0})
        # Once this pod is back, the kubelet has seen all deletions, and cannot start a lost pod again.
        self.member(names[0])
        self.kubelet.lost -= set(nodes.values())

    def uids(self) -> dict[str, str]:
        return {pod.name: pod.uid for pod in self.kubelet.ready().values()}


@pytest.fixture(scope="module", autouse=True)
def pod_network():
    prepare()


@contextlib.contextmanager
def installed(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(folder)
        stack.callback(cluster.end)
        cluster.launch()
        cluster.ready()
        life = Life(cluster)
        life.begin()
        stack.callback(life.kubelet.end)
        life.helm("install")
        life.serve(3)
        life.write("/kept")
        yield life


@pytest.fixture
def life(shared):
    return shared("release", installed)


def test_install(life: Life) -> None:
    life.voters(3)


def test_helm_test(life: Life) -> None:
    life.cluster.helm("test", "zk")


def test_rolling_update(life: Life) -> None:
    """Another setting: one member restarts at a time, and the next one when that is ready. A leader hands over to one that
    has restarted; only when it is the first to go, that one goes later."""
    before, life.kubelet.fewest, epoch = life.uids(), 3, life.epoch()
    life.helm("upgrade", config={"snapCount": 50000})
    life.serve(3)
    require(not set(before.values()) & set(life.uids().values()), "not all members have restarted")
    require(life.epoch() - epoch in (1, 2), lambda: "%d leaders in one update" % (life.epoch() - epoch))
    require(life.kubelet.fewest >= 2, lambda: "only %d members were ready" % life.kubelet.fewest)


def test_missing_image(life: Life) -> None:
    """It stops one member, and its correction needs nobody's help."""
    life.kubelet.fewest = 3
    image = life.values.get("image", {})
    life.helm("upgrade", image={"tag": NOWHERE})
    eventually(lambda: len(life.kubelet.ready()) == 2, "one member waits for its image")
    life.helm("upgrade", image=image)
    life.serve(3)
    require(life.kubelet.fewest >= 2, lambda: "only %d members were ready" % life.kubelet.fewest)


def test_scaling_to_five_and_back(life: Life) -> None:
    before = life.uids()
    for count in (5, 3):
        life.helm("upgrade", replicaCount=count)
        life.serve(count)
        life.voters(count)
    same(life.uids(), before, "the first members, which need not restart")


def test_degraded_ensemble_is_not_restarted(life: Life) -> None:
    with life.without("zk-0"):
        before = life.uids()
        with pytest.raises(Failure, match="would lose the quorum.*zk-0"):
            life.helm("upgrade", f"--set=image.tag={NOWHERE}")
        same(life.uids(), before, "the other members")
    life.serve(3)


def test_failed_scale_up_is_undone(life: Life) -> None:
    before = life.uids()
    life.helm("upgrade", "--set=replicaCount=4", f"--set=image.tag={NOWHERE}")
    eventually(lambda: life.cluster.find(f"{PODS}/zk-3"), "zk-3 waits for its image")
    life.helm("upgrade", replicaCount=3)
    life.serve(3)
    life.voters(3)
    same(life.uids(), before, "the first members")


def test_degraded_ensemble_is_scaled_down(life: Life) -> None:
    """zk-4 is needed for the quorum until zk-3 has been removed."""
    life.helm("upgrade", replicaCount=5)
    life.serve(5)
    life.voters(5)
    with life.without("zk-1", "zk-3"):
        life.helm("upgrade", replicaCount=3)
        life.voters(3)
        life.write("/scaled-down")
    life.serve(3)


def test_manual_scaling(life: Life) -> None:
    """As the manual says it for those whose tools run no hook."""
    life.helm("upgrade", replicaCount=4)
    life.serve(4)
    life.voters(4)
    left = life.member("zk-3").inside("zooid", "leave")
    same((left.returncode, left.stderr), (0, ""), "`zooid leave`")
    life.cluster.call("PATCH", f"{SETS}/zk", {"spec": {"replicas": 3}}, "application/merge-patch+json")
    life.serve(3)
    life.voters(3)
    # The number is now that of somebody else.
    life.helm("upgrade", "--force-conflicts", replicaCount=4)
    life.serve(4)
    life.helm("upgrade", replicaCount=3)
    life.serve(3)


def test_eviction(life: Life) -> None:
    """A drain takes one member, and the next one when that is back."""
    def evict(name: str) -> int:
        try:
            life.cluster.call("POST", f"{PODS}/{name}/eviction", {
                "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
            return 200
        except urllib.error.HTTPError as error:
            return error.code
    before = life.uids()
    eventually(lambda: evict("zk-1") == 200, "zk-1 is evicted")
    same(evict("zk-2"), 429, "status of the next eviction")
    eventually(lambda: life.uids().get("zk-1", before["zk-1"]) != before["zk-1"], "zk-1 is back")
    life.serve(3)


def test_lost_volume(life: Life) -> None:
    before = life.uids()["zk-2"]
    life.cluster.call("DELETE", f"{CLAIMS}/data-zk-2")
    life.cluster.call("DELETE", f"{PODS}/zk-2")
    eventually(lambda: life.uids().get("zk-2", before) != before, "zk-2 is back")
    client = wire.Client(2181, host=life.member("zk-2").ip)
    client.call(wire.SYNC, wire.buffer("/"))
    same(client.get("/kept"), b"all", "data")
    client.close()
    life.voters(3)


def test_lost_node(life: Life) -> None:
    """It is off for good, and an operator says so with the command of the manual."""
    lost = life.member("zk-1")
    life.kubelet.lose_node(lost.node)
    life.kubelet.say_ready(lost.node, False)
    life.write("/without-it")
    (key, value, effect), = re.findall(r"kubectl taint node NODE (\S+)=(\w+):(\w+)", manual("guides/kubernetes.md"))
    taint = {"key": key, "value": value, "effect": effect}
    life.cluster.call("PATCH", "/api/v1/nodes/" + lost.node, {"spec": {"taints": [taint]}}, "application/merge-patch+json")
    client = wire.Client(2181, host=life.member("zk-1").ip)
    client.call(wire.SYNC, wire.buffer("/"))
    same(client.get("/without-it"), b"all", "data")
    client.close()
    life.serve(3)
    life.voters(3)


def test_all_pods_restart_at_once(life: Life) -> None:
    before = life.uids()
    for name in before:
        life.cluster.call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0})
    eventually(lambda: len(set(life.uids().values()) - set(before.values())) == 3, "three new pods are ready")
    client = life.client()
    same(client.get("/kept"), b"all", "data")
    client.close()


def test_scaling_to_one_and_back(life: Life) -> None:
    for count in (1, 3):
        life.helm("upgrade", replicaCount=count)
        life.serve(count)
        life.voters(count)


def manual(page: str) -> str:
    with open(os.path.join(CHART, "../../docs", page)) as file:
        return file.read()


def bitnamis() -> Object:
    """What its chart makes, as far as the server sees it."""
    name, port = "old-zookeeper", "2888:3888"
    servers = " ".join(f"{name}-{i}.{name}-headless.default.svc.cluster.local:{port}::{i + 1}" for i in range(3))
    variables = {"ZOO_DATA_LOG_DIR": "", "ZOO_PORT_NUMBER": "2181", "ZOO_TICK_TIME": "2000", "ZOO_INIT_LIMIT": "10",
                 "ZOO_SYNC_LIMIT": "5", "ZOO_SERVERS": servers, "ZOO_ENABLE_AUTH": "no", "ZOO_HEAP_SIZE": "1024",
                 "ALLOW_ANONYMOUS_LOGIN": "yes"}
    container = {
        "name": "zookeeper", "image": "zookeeper:" + NOWHERE, "command": ["/scripts/setup.sh"],
        "livenessProbe": {"exec": {"command": ["bash", "-ec", "healthcheck.sh"]}, "periodSeconds": 10},
        "readinessProbe": {"exec": {"command": ["bash", "-ec", "healthcheck.sh"]}, "periodSeconds": 10},
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "volumeMounts": [{"name": "data", "mountPath": "/bitnami/zookeeper"}]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
        "serviceName": name + "-headless", "replicas": 0, "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]}}


def test_migration_from_bitnami(life: Life) -> None:
    """Its pods run Zooid with its variables, as the manual says it, and its volumes are taken over."""
    life.uninstall()
    life.name = "old-zookeeper"
    life.cluster.call("POST", SETS, bitnamis())
    patch = yaml.safe_load(re.findall("```yaml\n(spec:.*?)```", manual("reference/chart.md"), re.S)[0])
    patch["spec"]["replicas"] = 3
    life.cluster.call("PATCH", f"{SETS}/{life.name}", patch, "application/strategic-merge-patch+json")
    life.serve(3)
    life.write("/old")
    life.cluster.call("DELETE", f"{SETS}/{life.name}")
    eventually(lambda: not life.kubelet.pods, "all pods have ended")
    life.helm("install", fullnameOverride=life.name, persistence={"claimsOf": "bitnami"})
    life.serve(3)
    client = life.client()
    same(client.get("/old"), b"all", "data")
    client.close()
    life.voters(3)


def test_volumes_of_other_charts(life: Life) -> None:
    """Where two more charts have their data, and how they count."""
    for chart, first, claims in (("cloudpirates", 0, {"data-zk-0"}), ("confluent", 1, {"datadir-zk-0", "datalogdir-zk-0"})):
        life.uninstall()
        life.helm("install", persistence={"claimsOf": chart})
        life.serve(3)
        life.voters(3, first)
        made = {claim["metadata"]["name"] for claim in life.cluster.call("GET", CLAIMS)["items"]}
        same({name for name in made if name.endswith("-0")}, claims, "claims")


def own_secret(life: Life) -> None:
    """One certificate for all members, and the authority."""
    if life.cluster.find(SECRETS + "/own") is None:
        authority, own = certificate(life, "tls")
        keep(life, "own", {"ca.crt": authority, "tls-combined.pem": own})


def certificate(life: Life, authority: str) -> tuple[str, str]:
    """The authority, which is made if need be, and a new certificate of it with its key."""
    folder = f"{life.kubelet.folder}-{authority}"
    names = "zk.default.svc.cluster.local,*.zk-headless.default.svc.cluster.local"
    make = [ZOOID, "tls", "init", "--dir", folder, "--member", names]
    subprocess.run([*make, *["--renew"][:os.path.exists(folder)]], check=True, capture_output=True)
    with open(os.path.join(folder, "ca.pem")) as file, open(os.path.join(folder, names.split(",")[0] + ".pem")) as own:
        return file.read(), own.read()


def keep(life: Life, name: str, data: dict[str, str]) -> None:
    """A secret, new or changed."""
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
    if life.cluster.find(f"{SECRETS}/{name}") is None:
        life.cluster.call("POST", SECRETS, secret)
    else:
        life.cluster.call("PATCH", f"{SECRETS}/{name}", secret, "application/merge-patch+json")


def shown(pod: Pod) -> str:
    """The certificate that a member shows to clients."""
    context = ssl._create_unverified_context()
    with socket.create_connection((pod.ip, 2281), timeout=5) as plain, context.wrap_socket(plain) as tls:
        return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True) or b"")


def test_backup_and_restore(life: Life) -> None:
    """To an object store. Then all volumes are lost, and a new release gets the data back."""
    life.uninstall()
    port, = free_ports(1)
    store = Part(life.folder, "minio")
    # A folder there is a bucket.
    os.makedirs(os.path.join(store.folder, "data/backups"))
    access = {"AWS_ACCESS_KEY_ID": "tests", "AWS_SECRET_ACCESS_KEY": "not-a-secret", "AWS_REGION": "us-east-1",
              "AWS_ENDPOINT_URL": f"http://{BRIDGE_ADDRESS}:{port}", "AWS_ALLOW_HTTP": "true"}
    store.start("server", "--quiet", f"--address={BRIDGE_ADDRESS}:{port}", "data", HOME=store.folder, MINIO_UPDATE="off",
                MINIO_BROWSER="off", MINIO_ROOT_USER="tests", MINIO_ROOT_PASSWORD="not-a-secret")
    keep(life, "storage", access)
    key = os.path.join(store.folder, "key")
    keygen = subprocess.run([ZOOID, "backup", "keygen", key], check=True, capture_output=True, text=True)
    place = "s3://backups/zk"
    backup = {"place": place, "credentialsSecret": "storage", "publicKeys": [keygen.stdout.strip()]}

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([ZOOID, *words, "--backup", place, "--key-file", key], capture_output=True, text=True,
                              env={**os.environ, **access})
    try:
        life.helm("install", backup=backup)
        life.serve(3)
        life.write("/stored")
        last = int(eventually(lambda: life.member("zk-0").srvr("Zxid"), "a zxid"), 16)

        def is_stored() -> bool:
            stored = re.findall(r'"to_zxid": *"0x(\w+)"', run("backup", "list", "--json").stdout)
            return any(int(zxid, 16) >= last for zxid in stored)
        eventually(is_stored, "the write is in the backup")
        verified = run("backup", "verify")
        same(verified.returncode, 0, "exit code of `zooid backup verify`, which says " + verified.stderr)
        life.uninstall()
        life.helm("install")
        life.serve(3)
        restored = run("restore", "--into", "%s:2181" % life.member("zk-0").ip)
        same(restored.returncode, 0, "exit code of `zooid restore`, which says " + restored.stderr)
        client = life.client()
        same(client.get("/stored"), b"all", "data")
        client.close()
        note(verified.stdout.strip().splitlines()[-1])
    finally:
        store.kill()


def test_enabling_tls(life: Life) -> None:
    """A running ensemble changes to TLS, and nobody waits for it."""
    life.uninstall()
    own_secret(life)
    life.helm("install")
    life.serve(3)
    life.kubelet.fewest = 3
    members = {"secretName": "own"}
    for tls, config in (
            ({"members": members}, {"sslQuorum": False, "portUnification": True}),
            ({"members": members}, {"portUnification": True}),
            ({"members": members, "clients": {"secretName": "own"}}, {}),
            ({"members": members, "clients": {"secretName": "own", "only": True}}, {})):
        before = life.uids()
        life.helm("upgrade", tls=tls, config=config)
        life.serve(3)
        require(not set(before.values()) & set(life.uids().values()), lambda: f"{tls}: not all members have restarted")
    require(life.kubelet.fewest >= 2, lambda: "only %d members were ready" % life.kubelet.fewest)
    life.cluster.helm("test", "zk")
    for name, pod in life.kubelet.ready().items():
        require(not pod.word("srvr"), f"{name} still serves clients without TLS")


def passwords(word: str) -> dict[str, str]:
    """Of clients and of members."""
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    users = {"Server": f'user_ann="{word}"', "Client": f'username="ann" password="{word}"',
             "QuorumServer": f'user_member="{word}"', "QuorumLearner": f'username="member" password="{word}"'}
    return {"jaas.conf": "".join("%s { %s %s; };\n" % (name, module, who) for name, who in users.items())}


def install_secured(life: Life) -> None:
    """Installs four members that require TLS and passwords from their first start."""
    life.uninstall()
    own_secret(life)
    keep(life, "logins", passwords("first"))
    life.helm("install", tls={"clients": {"secretName": "own", "only": True}, "members": {"secretName": "own"}},
              sasl={"secretName": "logins", "clients": True, "members": True},
              config={"sessionRequireClientSASLAuth": True})
    life.serve(3)
    life.cluster.helm("test", "zk")
    life.helm("upgrade", replicaCount=4)
    life.serve(4)


def test_tls_and_passwords(life: Life) -> None:
    install_secured(life)


def test_secret_rotation(life: Life) -> None:
    """Members follow them while they run: another certificate, another authority, other passwords. Those that
    start later have only the new ones, and are let in."""
    if "sasl" not in life.values:
        install_secured(life)
    before = life.uids()
    old = life.kubelet.secret("own")["ca.crt"].decode()
    new, own = certificate(life, "new-tls")
    for data in ({"ca.crt": old + new}, {"tls-combined.pem": own}, {"ca.crt": new}):
        keep(life, "own", data)
        if "ca.crt" not in data:
            for pod in life.kubelet.ready().values():
                eventually(lambda: shown(pod) in own, f"{pod} shows its new certificate")
    keep(life, "logins", passwords("second"))
    # A probe may have had the new certificate a moment before its server.
    life.serve(4)
    same(life.uids(), before, "pods, none of which has restarted")
    life.cluster.call("DELETE", f"{PODS}/zk-1")
    eventually(lambda: life.uids().get("zk-1", before["zk-1"]) != before["zk-1"], "zk-1 is back")
    life.cluster.helm("test", "zk")
    same({**life.uids(), "zk-1": ""}, {**before, "zk-1": ""}, "the other pods")
