"""The loss of a node, which needs several: Kubernetes' controllers with simulated kubelets. See also the `kubelet` suite."""

import contextlib
import os
import re

import pytest

from deploy.containers.pods import prepare
from harness import wire
from harness.expect import eventually, free_ports, require, same
from harness.server import AGAINST_JAVA

from .cluster import CHART, Cluster
from .kubelet import Kubelet, Pod

pytestmark = [
    pytest.mark.slow,
    pytest.mark.namespaces,
    pytest.mark.skipif(AGAINST_JAVA, reason="the chart starts Zooid"),
]

SETS = "/apis/apps/v1/namespaces/default/statefulsets"
CONTROLLERS = ",".join(name + "-controller" for name in (
    "statefulset", "garbage-collector", "node-lifecycle", "taint-eviction",
    "pod-garbage-collector"))


class Life:
    """One release."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.kubelet = Kubelet(cluster)
        self.name = "zk"
        """Of the StatefulSet."""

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
        # The simulated pods have no service account.
        cluster.helm("install", "zk", CHART, "--set=kubernetesApi.enabled=false")
        life.serve(3)
        life.write("/kept")
        yield life


@pytest.fixture
def life(shared):
    return shared("release", installed)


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


def manual(page: str) -> str:
    with open(os.path.join(CHART, "../../docs", page)) as file:
        return file.read()
