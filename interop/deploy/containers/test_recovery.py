"""`zooid recover` works with the chart's `zoo.cfg`, which lists no members."""

import contextlib
import subprocess
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.plugin import full
from harness.server import AGAINST_JAVA, ZOOID

from .pods import SERVICE, Pod

pytestmark = [pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper has no such options")]


@contextlib.contextmanager
def config_map(pod):
    """A server would add its members to a file that it can write."""
    mounted = Path(pod.folder, "conf")
    mounted.mkdir()
    (mounted / "zoo.cfg").write_text(f"dataDir={pod.volume}\nclientPort=2181\n")
    subprocess.run(["mount", "--bind", "-o", "ro", mounted, mounted], check=True)
    try:
        yield str(mounted / "zoo.cfg")
    finally:
        subprocess.run(["umount", mounted], check=True)


@pytest.mark.parametrize("is_alone", [True, full(False)], ids=["alone", "all"])
def test_recover_from_one_volume(folder, is_alone):
    def start(pod):
        pod.start("--config", pod.config, "--peers", "dns:" + SERVICE, "--first-members", "3")

    pods = [Pod(folder, number) for number in range(3)]
    with contextlib.ExitStack() as stack:
        for pod in pods:
            pod.config = stack.enter_context(config_map(pod))
            stack.callback(pod.remove)
            start(pod)
        # The first leader has received no snapshot, so only its files have the membership.
        [survivor] = eventually(lambda: [pod for pod in pods if pod.mode() == "leader"], "a pod leads")
        lost = [pod for pod in pods if pod is not survivor]
        client = survivor.client()
        client.create("/kept", b"data")
        client.close()
        for pod in pods:
            pod.stop()
        for pod in lost:
            pod.lose_volume()

        ids = ",".join(str(pod.number + 1) for pod in lost)
        words = [ZOOID, "recover", "-c", survivor.config, "--lost", ids, "--yes", *["--alone"] * is_alone]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

        start(survivor)
        if is_alone:
            survivor.ready()
        for pod in lost:
            start(pod)
        for pod in pods:
            client = pod.client()
            assert client.get("/kept") == b"data"
            client.close()
        client = survivor.client()
        eventually(lambda: client.get("/zookeeper/config").count(b":participant") == 3, "all pods vote")
        client.close()
