"""Each known failure of a library also occurs on Apache ZooKeeper, in the nearest situation."""

import time

import pytest
from harness import wire
from harness.expect import eventually, same

from . import scenarios
from .driver import NOT_READ_ONLY, QUOTA_EXCEEDED, THROTTLED
from .known_failures import KNOWN_FAILURES, LONG_STALL
from .servers import running, stalled_disks
from .workload import MIXED, SMALL_BYTES, Workload

pytestmark = pytest.mark.java

MAX_REQUESTS = 200
THROTTLE_WAIT_S = 2


def throttled_writes(folder):
    """Java refuses a request that has waited too long for a place in its pipeline."""
    properties = [
        f"-Dzookeeper.request_throttle_max_requests={MAX_REQUESTS}",
        f"-Dzookeeper.throttled_op_wait_time={THROTTLE_WAIT_S * 1000}",
    ]
    with running("standalone", folder, kind="j", setup=lambda server: server.properties.extend(properties)) as [server]:
        workload = Workload(server, folder)
        workload.check_healthy()
        blocker = server.client()
        with stalled_disks([server]):
            for _ in range(MAX_REQUESTS):
                blocker.send(wire.SET, wire.set_data("/", b""))
            eventually(lambda: int(server.srvr().get("Outstanding", 0)) >= MAX_REQUESTS, "a full pipeline")
            calls = workload.submit(["create", "set"])
            time.sleep(3 * THROTTLE_WAIT_S)
        workload.check(calls, THROTTLED)
    return workload.observed


SCENARIOS = {
    QUOTA_EXCEEDED: lambda folder: scenarios.hard_quota("standalone", folder, "j"),
    THROTTLED: throttled_writes,
    NOT_READ_ONLY: lambda folder: scenarios.read_only_mode(folder, "j"),
    LONG_STALL: lambda folder: scenarios.long_stall("standalone", folder, "j", MIXED, SMALL_BYTES),
}


@pytest.mark.parametrize(
    "cause",
    [
        pytest.param(cause, marks=() if cause == QUOTA_EXCEEDED else pytest.mark.full)
        for cause in dict.fromkeys(failure.cause for failure in KNOWN_FAILURES)
    ],
)
def test_known_failures_occur_on_java(folder, cause):
    same(SCENARIOS[cause](folder), {failure for failure in KNOWN_FAILURES if failure.cause == cause}, "the failures")
