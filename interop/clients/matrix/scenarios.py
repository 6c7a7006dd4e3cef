"""The scenarios that run on both Zooid and Apache ZooKeeper. Each returns the known failures that occurred."""

import time
from collections.abc import Sequence

from harness import wire
from harness.expect import same

from .driver import QUOTA_EXCEEDED
from .known_failures import LONG_STALL, KnownFailure
from .servers import running, session, stalled_disks
from .workload import ROOT, Workload

LONG_STALL_S = 12


def hard_quota(layout: str, folder: str, kind: str) -> set[KnownFailure]:
    quota = f"/zookeeper/quota{ROOT}"
    with running(layout, folder, {"enforceQuota": "true"}, kind) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with session(servers[0]) as client:
            client.create(quota)
            client.create(f"{quota}/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=1;countHardLimit=1")
            client.create(f"{quota}/zookeeper_stats", b"count=0,bytes=0")
            workload.check_refusal(QUOTA_EXCEEDED)
            client.call(wire.SET, wire.set_data(f"{quota}/zookeeper_limits", b"count=-1,bytes=-1"))
        workload.check_healthy()
    return workload.observed


def long_stall(layout: str, folder: str, kind: str, ops: Sequence[str], size: int) -> set[KnownFailure]:
    """The stall outlasts each library's ping interval."""
    with running(layout, folder, kind=kind) as servers:
        workload = Workload(servers[0], folder, timeout_ms=2 * LONG_STALL_S * 1000)
        workload.check_healthy()
        with stalled_disks(servers):
            calls = workload.submit(ops, 24, size)
            time.sleep(LONG_STALL_S)
            workload.pending(calls)
            same([call for call in calls if call.op != "get" and call.result == call.success()], [], "acknowledged writes")
        workload.check(calls, LONG_STALL)
        workload.check_healthy()
    return workload.observed
