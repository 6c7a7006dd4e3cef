"""The release `zk` of the chart, and a client that writes to it."""

import contextlib
import json
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from deploy.chart.cluster import CHART, Object
from harness import wire
from harness.expect import What, eventually, note, require, same
from harness.process import Process
from harness.server import INTEROP_OUT, ZOOID

from .node import TOOLS, Node, get, run

SERVICE = "zk.default.svc.cluster.local"
POLL_INTERVAL_S = 1
ROLLOUT_TIMEOUT_S = 240


def poll(condition: Callable[[], object], what: What) -> None:
    """Like `eventually`, for a condition that starts programs."""
    def paced() -> object:
        if not (value := condition()):
            time.sleep(POLL_INTERVAL_S)
        return value
    eventually(paced, what, ROLLOUT_TIMEOUT_S)


def apply(resource: Object) -> None:
    run("kubectl", "apply", "--filename=-", input=json.dumps(resource))


def set_secret(name: str, files: dict[str, str]) -> None:
    apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": files})


def names(kind: str) -> list[str]:
    return sorted(item["metadata"]["name"] for item in get(kind)["items"])


def uids() -> dict[str, str]:
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in get("pods")["items"]}


def ip(pod: str) -> str:
    return str(get("pod", pod)["status"]["podIP"])


def restarts(pod: str) -> int:
    found = get("pods", f"--field-selector=metadata.name={pod}")["items"]
    return sum(status["restartCount"] for one in found for status in one["status"].get("containerStatuses", []))


def await_log(pod: str, pattern: str) -> None:
    def log() -> str:
        return subprocess.run(["kubectl", "logs", pod], capture_output=True, text=True).stdout
    poll(lambda: re.search(pattern, log()), f"{pod} logs {pattern}")


def zooid(pod: str, *words: str, input: str | None = None) -> str:
    return run("kubectl", "exec", *["--stdin"] * bool(input), pod, "--", "zooid", *words, input=input or "")


class Release:
    def __init__(self, node: Node, folder: str) -> None:
        self.node, self.folder = node, folder
        self.name = "zk"
        """The name of the StatefulSet."""

    def install(self, *flags: str, chart: str = CHART, **values: object) -> None:
        run("helm", "install", "zk", chart, "--values=-", *flags, input=json.dumps(values))

    def upgrade(self, *flags: str, **values: object) -> None:
        run("helm", "upgrade", "zk", CHART, "--reuse-values", "--values=-", *flags, input=json.dumps(values))

    def scale(self, count: int, method: str = "kubectl") -> None:
        if method == "helm":
            self.upgrade(replicaCount=count)
        elif method == "kubectl":
            run("kubectl", "scale", "statefulset", self.name, f"--replicas={count}")
        else:
            rendered = run("helm", "template", "zk", CHART, "--skip-tests", f"--set=replicaCount={count}")
            run("kubectl", "apply", "--filename=-", input=rendered)

    def remove(self) -> None:
        """Deletes everything, whichever tool has created it."""
        run("kubectl", "delete", "--all", "statefulsets,secrets,roles,rolebindings,pdb,networkpolicies")
        run("kubectl", "delete", "--all", "pods,pvc", "--now")
        run("kubectl", "delete", "services,configmaps,serviceaccounts", "--selector=app.kubernetes.io/instance=zk")

    def await_pods(self, count: int) -> None:
        """Waits until exactly `count` pods exist, and all are up to date and ready."""
        def is_complete() -> bool:
            found, *pods = get("statefulsets,pods")["items"]
            revision = found["status"].get("updateRevision")
            return found["status"].get("observedGeneration") == found["metadata"]["generation"] and len(pods) == count and all(
                pod["metadata"]["labels"].get("controller-revision-hash") == revision and "deletionTimestamp" not in pod["metadata"]
                and any((it["type"], it["status"]) == ("Ready", "True") for it in pod["status"].get("conditions", []))
                for pod in pods)
        poll(is_complete, f"{count} ready pods")

    def await_members(self, count: int, first_id: int = 1) -> None:
        self.await_pods(count)
        self.await_voters(count, first_id)

    def await_voters(self, count: int, first_id: int = 1) -> None:
        want = [str(first_id + ordinal) for ordinal in range(count)]
        poll(lambda: re.findall(r"server\.(\d+)=\S+:participant", self.membership()) == want, f"{count} voters")

    def volume(self, pod: str) -> Path:
        volumes = get("pod", pod)["spec"]["volumes"]
        claim = min(it["persistentVolumeClaim"]["claimName"] for it in volumes if "persistentVolumeClaim" in it)
        return Path(self.node.folder, "volumes", get("pvc", claim)["spec"]["volumeName"])

    def membership(self) -> str:
        """The first pod's committed membership. Reading its volume needs no credentials."""
        files = self.volume(f"{self.name}-0").rglob("zoo.cfg.dynamic.*")
        versions = {int(file.suffix[1:], 16): file for file in files if re.fullmatch(r"zoo.cfg.dynamic.[0-9a-f]+", file.name)}
        return versions[max(versions)].read_text()

    @contextlib.contextmanager
    def failing(self, *pods: str, restart: bool = True) -> Iterator[None]:
        """Makes these pods exit at every start."""
        files = [self.volume(pod) / "myid" for pod in pods]
        for file in files:
            file.write_text("invalid")
        if restart:
            run("kubectl", "delete", "pod", *pods)
            poll(lambda: all(map(restarts, pods)), f"{pods} fail")
        yield
        for file in files:
            file.unlink()
        run("kubectl", "delete", "pod", "--ignore-not-found", *pods)

    def read(self, pod: str, path: str) -> bytes | None:
        with contextlib.closing(wire.Session(2181, host=ip(pod))) as session:
            session.call(wire.SYNC, wire.buffer("/"))
            return wire.Reply.buffer(session.call(wire.GET, wire.reading(path)))

    def issue(self, ca: str = "ca", hosts: str = f"{SERVICE},*.zk-headless.default.svc.cluster.local") -> dict[str, str]:
        """Returns the files of a TLS secret from a new CA, which also issues app.pem."""
        folder = Path(self.folder, ca)
        run(ZOOID, "tls", "init", "--dir", str(folder), "--member", hosts, "--client", "app")
        return {"ca.crt": (folder / "ca.pem").read_text(), "tls-combined.pem": (folder / f"{SERVICE}.pem").read_text()}

    @contextlib.contextmanager
    def writing(self, tls: bool = False, login: tuple[str, str] | None = None) -> Iterator[None]:
        """Runs Curator against the service, and fails if it loses a write or its session.

        The client is outside the cluster, and resolves only the service's name."""
        writer = Process(tempfile.mkdtemp(dir=self.folder, prefix="writer-"))
        hosts, jaas = Path(writer.folder, "hosts"), Path(writer.folder, "jaas.conf")
        hosts.write_text(f"{get('service', 'zk')['spec']['clusterIP']} {SERVICE}\n127.0.0.1 localhost\n")
        flags = [f"-Djdk.net.hosts.file={hosts}"]
        if tls:
            flags += ["-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
                      f"-Dzookeeper.ssl.keyStore.location={self.folder}/ca/app.pem",
                      f"-Dzookeeper.ssl.trustStore.location={self.folder}/ca/ca.pem"]
        if login:
            jaas.write_text('Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="%s" password="%s"; };' % login)
            flags += [f"-Djava.security.auth.login.config={jaas}", "-Dzookeeper.fips-mode=false"]
        classes = f"{TOOLS}:{INTEROP_OUT}/curator/lib/*:{INTEROP_OUT}/oracle/lib/*:{INTEROP_OUT}/oracle/lib"
        server = f"{SERVICE}:{2281 if tls else 2181}"
        writer.launch(["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, *flags, "Writer", server], stdin=subprocess.PIPE)

        def await_write() -> None:
            since = writer.log_size()
            eventually(lambda: writer.alive() and "wrote " in writer.log(since), "the client writes")
        await_write()
        yield
        await_write()
        writer.child.communicate(b"\n", timeout=ROLLOUT_TIMEOUT_S)
        require(writer.child.returncode == 0, writer.log_tail)
        same(set(re.findall(r"wrote \d+ to (\S+)", writer.log())), {server}, "Curator's connect strings")
        note(re.findall(r"verified \d+ writes", writer.log())[0])
