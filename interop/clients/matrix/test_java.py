"""Each known failure of a library also occurs on Apache ZooKeeper, in the nearest situation."""

import time

import pytest
from harness import wire
from harness.expect import eventually, same

from . import scenarios
from .driver import QUOTA_EXCEEDED, THROTTLED
from .known_failures import KNOWN_FAILURES, LONG_BACKLOG, LONG_STALL
from .servers import running, stalled_disks
from .workload import MIXED, SMALL_BYTES, WRITES, Workload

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


def long_backlog(folder):
    """Java has no rate limit. With these settings it executes one request at a time, and a write takes 0.4 s."""
    properties = ["-Dzookeeper.request_throttle_max_requests=1", "-Dzookeeper.flushDelay=1200"]
    with running("standalone", folder, kind="j", setup=lambda server: server.properties.extend(properties)) as [server]:
        workload = Workload(server, folder, timeout_ms=12_000)
        # All connections share one queue, in which a second library would get no replies at all.
        for driver in [driver for driver in workload.drivers if driver.library.name in ("kazoo", "aiozk")]:
            workload.drivers = [driver]
            workload.connect()
            # One pause of over a third of the session timeout makes the library ping.
            with stalled_disks([server]):
                calls = workload.submit(WRITES, 48, 5000)
                time.sleep(5)
            workload.check(calls, LONG_BACKLOG)
            driver.kill()
    return workload.observed


SCENARIOS = {
    LONG_BACKLOG: long_backlog,
    QUOTA_EXCEEDED: lambda folder: scenarios.hard_quota("standalone", folder, "j"),
    THROTTLED: throttled_writes,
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
