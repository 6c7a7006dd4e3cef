"""What runs the pods of a cluster without nodes: it gives each an address, a name, volumes and a root of its own, asks
whether it is ready, and ends it as its grace period says. It asks more often than the probes want it."""

import os
import re
import signal
import subprocess
import threading
import time
import traceback
import urllib.error

from deploy.containers.pods import NAMES, Container
from harness.expect import eventually, require
from harness.server import ZOOID

from .cluster import Cluster, Object

PODS = "/api/v1/namespaces/default/pods"
CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
LOOK_EVERY_S = 0.2
MOST_MISSED = 100
"""Answers in a row that a member may owe its liveness probe: less time than the chart gives it."""
NODES = ["node-%d" % number for number in range(6)]

ROOT = """
set -e
root=$1 name=$2; shift 2
hostname "$name"
mount -t tmpfs root "$root"
mkdir "$root/proc" "$root/dev" "$root/usr" "$root/etc" "$root/image"
for shared in dev usr etc; do mount --rbind "/$shared" "$root/$shared"; done
for link in bin lib lib64; do ln -s "usr/$link" "$root/$link"; done
touch "$root/image/zooid"; mount --bind "$ZOOID" "$root/image/zooid"
while [ "$1" != -- ]; do mkdir -p "$root/$1"; mount --bind "$2" "$root/$1"; shift 2; done; shift
mount -o remount,ro "$root"
exec unshare --pid --fork --kill-child --root="$root" --wd=/ --mount-proc --setgid=1000 --setuid=1000 env -i "$@"
"""
"""A read-only root with the server, in a mount namespace of its own: pairs of folders, then variables and a command."""


class Pod(Container):
    """One pod as the API server describes it."""

    def __init__(self, kubelet: "Kubelet", described: Object) -> None:
        self.kubelet, self.described = kubelet, described
        self.name: str = described["metadata"]["name"]
        self.uid: str = described["metadata"]["uid"]
        self.node: str = described["spec"]["nodeName"]
        super().__init__(os.path.join(kubelet.folder, self.uid), "pod-" + self.uid[:8])
        os.makedirs(os.path.join(self.folder, "root"))
        self.change_address()
        spec = described["spec"]
        if "subdomain" in spec:
            NAMES["%s.%s.default.svc.cluster.local" % (spec["hostname"], spec["subdomain"])] = self.ip
        self.mounts = self.volumes()
        self.ready = False
        self.missed = 0
        """How often its liveness probe failed, since it last did not."""
        self.last_said: Object = {}

    def __repr__(self) -> str:
        return self.name

    def volumes(self) -> dict[str, str]:
        """The folder of each volume."""
        found = {}
        for volume in self.described["spec"].get("volumes", []):
            if "persistentVolumeClaim" in volume:
                claim = self.kubelet.cluster.call("GET", CLAIMS + "/" + volume["persistentVolumeClaim"]["claimName"])
                path = os.path.join(self.kubelet.folder, "claim-" + claim["metadata"]["uid"])
            else:
                path = os.path.join(self.folder, volume["name"])
            os.makedirs(path, exist_ok=True)
            if "configMap" in volume:
                data = self.kubelet.settings(volume["configMap"]["name"])
                for item in volume["configMap"]["items"]:
                    with open(os.path.join(path, item["path"]), "w") as file:
                        file.write(data[item["key"]])
            os.chown(path, 1000, 1000)
            found[volume["name"]] = path
        return found

    def begin(self) -> None:
        container, = self.described["spec"]["containers"]
        variables = {"PATH": "/image"}
        for one in container.get("env", []):
            source = one.get("valueFrom", {}).get("configMapKeyRef")
            value = self.kubelet.settings(source["name"])[source["key"]] if source else one.get("value", "")
            variables[one["name"]] = value
        words = [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], word)
                 for word in [*container["command"], *container.get("args", [])]]
        folders = [word for mount in container.get("volumeMounts", [])
                   for word in (mount["mountPath"], self.mounts[mount["name"]])]
        self.variables = ["%s=%s" % pair for pair in variables.items()]
        self.launch([*self.host.prefix, "unshare", "--mount", "--uts", "sh", "-c", ROOT, "sh",
                     os.path.join(self.folder, "root"), self.name, *folders, "--", *self.variables, *words],
                    env={**os.environ, "ZOOID": os.path.realpath(ZOOID)})

    def first(self) -> int | None:
        """The first process inside, when it is there."""
        return next(iter(self.children()), None)

    def inside(self, *words: str) -> subprocess.CompletedProcess[str]:
        """What `kubectl exec` and probes do."""
        first = self.first()
        if first is None:
            return subprocess.CompletedProcess(words, 1, "", "there is no process")
        space = ["nsenter", "--target", str(first), "--net", "--pid", "--mount", "--uts", "--root", "--wd=/"]
        return subprocess.run([*space, "/usr/bin/env", "-i", *self.variables, *words], capture_output=True, text=True)

    def look(self) -> None:
        """What a kubelet finds and says."""
        now = "2026-01-01T00:00:00Z"
        if self.process is None:
            self.begin()
        elif self.ended():
            require(False, lambda: "%r ended: %s" % (self, self.log_tail()))
        probe = self.described["spec"]["containers"][0].get("readinessProbe")
        self.ready = self.inside(*probe["exec"]["command"]).returncode == 0
        self.live()
        conditions = [{"type": kind, "status": str(self.ready), "lastTransitionTime": now} for kind in (
            "Ready", "ContainersReady")]
        said = {"phase": "Running", "podIP": self.ip, "podIPs": [{"ip": self.ip}], "startTime": now,
                "conditions": conditions}
        if said != self.last_said:
            self.kubelet.cluster.status(f"{PODS}/{self.name}", said)
            self.last_said = said

    def live(self) -> None:
        """Notes it if a kubelet would end this pod."""
        probe = self.described["spec"]["containers"][0].get("livenessProbe")
        if probe is None or self.process is None:
            return
        self.missed = 0 if self.inside(*probe["exec"]["command"]).returncode == 0 else self.missed + 1
        if self.missed >= MOST_MISSED:
            self.kubelet.wrong.append("%r does not live: %s" % (self, self.log_tail()))

    def end(self) -> None:
        """TERM to the first process inside, and KILL when the grace period is over."""
        first = self.first() if self.process else None
        if first and not self.ended():
            os.kill(first, signal.SIGTERM)
            try:
                self.process.wait(timeout=self.described["spec"]["terminationGracePeriodSeconds"])
            except subprocess.TimeoutExpired:
                self.kubelet.wrong.append("%r outlived its grace period" % self)
        self.remove()

    def remove(self) -> None:
        self.kill()
        for name in [name for name, ip in NAMES.items() if ip == self.ip]:
            del NAMES[name]
        self.host.remove()


class Kubelet(threading.Thread):
    """Runs all pods of the namespace `default`."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.folder = os.path.join(cluster.folder, "pods")
        os.makedirs(self.folder)
        self.pods: dict[str, Pod] = {}
        self.wrong: list[str] = []
        """What no pod may do."""
        self.done = threading.Event()
        self.lost: set[str] = set()
        """Nodes that are off. Nobody has told the cluster."""

    def join_nodes(self) -> None:
        """One more than members, so that there is always one to move to."""
        for name in NODES:
            self.cluster.call("POST", "/api/v1/nodes", {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
            self.say_ready(name, True)

    def say_ready(self, node: str, is_ready: bool) -> None:
        now = "2026-01-01T00:00:00Z"
        self.cluster.status("/api/v1/nodes/" + node, {"conditions": [
            {"type": "Ready", "status": str(is_ready), "lastHeartbeatTime": now, "lastTransitionTime": now}]})

    def lose_node(self, node: str) -> None:
        """Its pods end, and their volumes are still there for other nodes."""
        self.lost.add(node)
        eventually(lambda: all(pod.node != node for pod in list(self.pods.values())), node + " is off")

    def settings(self, name: str) -> dict[str, str]:
        data: dict[str, str] = self.cluster.call("GET", "/api/v1/namespaces/default/configmaps/" + name)["data"]
        return data

    def run(self) -> None:
        while not self.done.wait(LOOK_EVERY_S):
            try:
                self.round()
            except urllib.error.HTTPError as error:
                # It was deleted meanwhile, or changed.
                if error.code not in (404, 409):
                    self.wrong.append("%s %s" % (error, error.read().decode()))
            except Exception:
                self.wrong.append(traceback.format_exc())
                time.sleep(1)

    def round(self) -> None:
        described = {pod["metadata"]["uid"]: pod for pod in self.cluster.call("GET", PODS)["items"]}
        gone = {uid for uid, pod in self.pods.items() if pod.node in self.lost}
        for uid in gone | self.pods.keys() - described.keys():
            self.pods.pop(uid).remove()
        used = [pod["spec"].get("nodeName") for pod in described.values()]
        for uid, pod in described.items():
            name = pod["metadata"]["name"]
            if pod["spec"].get("nodeName") in self.lost:
                continue
            if pod["metadata"].get("deletionTimestamp"):
                if uid in self.pods:
                    self.pods.pop(uid).end()
                self.cluster.call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            elif "nodeName" not in pod["spec"]:
                node = min((node for node in NODES if node not in self.lost), key=used.count)
                used.append(node)
                self.cluster.call("POST", f"{PODS}/{name}/binding", {
                    "apiVersion": "v1", "kind": "Binding", "metadata": {"name": name},
                    "target": {"kind": "Node", "name": node}})
            elif pod["status"]["phase"] not in ("Succeeded", "Failed"):
                if uid not in self.pods:
                    self.pods[uid] = Pod(self, pod)
                self.pods[uid].look()

    def ready(self) -> dict[str, Pod]:
        """Members that serve."""
        return {pod.name: pod for pod in list(self.pods.values()) if pod.ready and "subdomain" in pod.described["spec"]}

    def end(self) -> None:
        self.done.set()
        self.join()
        while self.pods:
            self.pods.popitem()[1].remove()
