"""A pod that `--peers` adds has the ensemble's access rules from its first connection."""

import pytest

from harness.access_rules import AccessRules
from harness.expect import same
from harness.server import AGAINST_JAVA, ZOOID

from .pods import Pod

pytestmark = [pytest.mark.namespaces, pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper has no such options")]


def test_scaling_up_keeps_the_access_rules(folder):
    def zooid(*args, input=None):
        done = pods[0].inside(ZOOID, *args, "--data-dir", pods[0].volume, input=input)
        same(done.returncode, 0, done.stderr)
        return done

    pods = [Pod(folder, number) for number in range(4)]
    try:
        for pod in pods[:3]:
            pod.start()
        for pod in pods[:3]:
            pod.ready()
        rules = AccessRules(zooid)
        rules.change()
        # It gets its address here, and opens its ports only after it has discovered the others.
        pods[3].start()
        with rules.enforced_by(pods[3].ip):
            pods[3].ready()
    finally:
        for pod in pods:
            pod.remove()
