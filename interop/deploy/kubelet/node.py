"""A one-node Kubernetes cluster with the image that `cargo xtask dist` packs."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from deploy.chart.cluster import BIN
from deploy.packages.dist import DIST, artifact, pack_binary
from harness import network
from harness.expect import eventually, require
from harness.process import Process
from harness.server import INTEROP_OUT, ZOOID

TOOLS = Path(INTEROP_OUT, "kubelet")
ADDRESS = "10.88.0.1"
RELEASED = os.environ.get("ZOOID_RELEASED")
RELEASED_VERSION, RELEASED_COMMIT = "0.1.4", "f416be3581699b3fec2f1024c6cb1604a3f450fd"
COMMAND_TIMEOUT_S = 300


def run(*command: str, input: str = "", **options: Any) -> str:
    done = subprocess.run(command, input=input, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, **options)
    require(done.returncode == 0, lambda: f"{' '.join(command)[:200]}: {done.stdout}{done.stderr}")
    return str(done.stdout)


def get(*resource: str) -> Any:
    return json.loads(run("kubectl", "get", "--output=json", *resource))


class Node(Process):
    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        self.version = run(ZOOID, "--version").split()[1]
        # All archives also carry this version as their name, so its own is imported last.
        self.images = {RELEASED_VERSION: self._pack(RELEASED, "released")} if RELEASED else {}
        self.images[self.version] = artifact(DIST, "-image.tar") if DIST else self._pack(ZOOID, "current")

    def _pack(self, binary: str, name: str) -> str:
        folder = os.path.join(self.folder, name)
        os.mkdir(folder)
        return artifact(pack_binary(binary, folder, "dist", image_only=True), "-image.tar")


@contextlib.contextmanager
def running(folder: str) -> Iterator[Node]:
    """Starts the node. This process then finds its tools, reaches its pods and services, and resolves their names."""
    node = Node(folder)
    network.prepare()
    network.set_name_servers(ADDRESS)
    programs = [BIN, *(str(TOOLS / path) for path in ("conda/bin", "root/usr/bin", "root/usr/sbin"))]
    os.environ.update(
        PATH=os.pathsep.join([*programs, os.environ["PATH"]]), HOME=folder, KUBECONFIG=f"{folder}/kubeconfig",
        XDG_CONFIG_HOME=f"{folder}/.config", SSL_CERT_FILE=f"{folder}/tls/ca.pem", NO_PROXY="*",
        LD_LIBRARY_PATH=str(TOOLS / f"root/usr/lib/{os.uname().machine}-linux-gnu"))
    node.launch([str(Path(__file__).with_name("boot")), *(f"{tag}={file}" for tag, file in node.images.items())], cwd=folder)
    try:
        eventually(lambda: node.alive() and Path(folder, "ready").exists(), "the node is ready", COMMAND_TIMEOUT_S)
        yield node
    finally:
        node.stop()
