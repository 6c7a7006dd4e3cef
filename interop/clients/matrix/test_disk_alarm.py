"""The refusal of test_refusals.py that needs a small file system."""

import contextlib

import pytest
from harness import network
from harness.plugin import full, zooid_only
from harness.volumes import Volume

from .driver import QUOTA_EXCEEDED
from .servers import running, wait_for_code
from .workload import Workload

pytestmark = pytest.mark.namespaces


@pytest.fixture(scope="module", autouse=True)
def namespaces():
    network.prepare()


@zooid_only
@pytest.mark.parametrize("layout", [full("standalone"), "follower"])
def test_disk_alarm(folder, layout):
    volumes = []
    with contextlib.ExitStack() as stack:

        def mount(server):
            volumes.append(Volume(server.data, 64))
            stack.callback(volumes[-1].unmount)

        servers = stack.enter_context(running(layout, folder, setup=mount))
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        for volume in volumes:
            volume.fill(leave_mib=3)
        wait_for_code(servers[0], QUOTA_EXCEEDED)
        workload.check_refusal(QUOTA_EXCEEDED)
        for volume in volumes:
            volume.unfill()
        wait_for_code(servers[0], 0)
        workload.check_healthy()
