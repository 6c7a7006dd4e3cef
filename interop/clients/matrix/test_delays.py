"""A delay changes no result: each call succeeds, is executed once, and keeps its session."""

import contextlib
import itertools
import subprocess
import time

import pytest
from harness import wire
from harness.expect import Failure, eventually, require, same
from harness.plugin import full
from harness.server import AGAINST_JAVA, KIND, ZOOID

from . import scenarios
from .known_failures import LONG_BACKLOG
from .servers import running, stalled_disks
from .workload import MIXED, SESSION_TIMEOUT_MS, SMALL_BYTES, WRITES, Workload

DELAY_S = SESSION_TIMEOUT_MS // 1000 // 5
COSTLY_BYTES = 5000
"""A few such writes use up a connection's allowance outside the write window."""
LARGE_BYTES = 100_000
MAX_WINDOW_MIB = 32

SMALL = pytest.param(MIXED, SMALL_BYTES, id="small")
LARGE = pytest.param(WRITES, LARGE_BYTES, id="large", marks=pytest.mark.full)

only_zooid = pytest.mark.skipif(AGAINST_JAVA, reason="Apache ZooKeeper has no such delay")


def delay(workload, ops=MIXED, count=24, size=SMALL_BYTES, seconds=DELAY_S):
    """Starts calls under a fault, and requires that it holds up every library for `seconds`."""
    calls = workload.submit(ops, count, size)
    time.sleep(seconds)
    for driver in set(workload.drivers) - workload.pending(calls):
        results = {call.result for call in calls if call.driver is driver}
        require(any(not result.startswith("ok") for result in results), f"{driver!r} was not delayed")
    return calls


def fill_write_window(server, writers):
    """Sends large writes until the server admits no more. The window's size depends on the machine's speed."""
    for sent, writer in zip(range(1, MAX_WINDOW_MIB + 5), itertools.cycle(writers)):
        writer.send(wire.SET, wire.set_data("/", bytes(1_000_000)))
        try:
            eventually(lambda: int(server.srvr().get("Outstanding", 0)) >= sent, "an admitted write", deadline_s=1)
        except Failure:
            return
    raise Failure(f"the server has admitted {sent} MB of writes")


@contextlib.contextmanager
def rate_limit(server, rate):
    def limit(*words):
        done = subprocess.run([ZOOID, "limit", *words, "--config", server.config], capture_output=True, text=True)
        same(done.returncode, 0, done.stderr)

    limit("set", f"ip:{server.host}", "--rate", str(rate))
    yield
    limit("rm", f"ip:{server.host}")


@pytest.mark.full
@pytest.mark.parametrize("layout", ["standalone", "follower"])
def test_stalled_disk(folder, layout):
    with running(layout, folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with stalled_disks(servers):
            calls = delay(workload)
        workload.check(calls)
        workload.check_healthy()


@only_zooid
@pytest.mark.parametrize("layout", ["standalone", full("follower")])
def test_full_write_window(folder, layout):
    with running(layout, folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        # Three connections stay below `waitingBytes.session` even with the largest window.
        writers = [servers[0].client() for _ in range(3)]
        with stalled_disks(servers):
            fill_write_window(servers[0], writers)
            calls = delay(workload, WRITES, size=COSTLY_BYTES)
        workload.check(calls)
        workload.check_healthy()


@only_zooid
@pytest.mark.full
@pytest.mark.parametrize("layout", ["standalone", "follower"])
def test_full_socket_buffers(folder, layout):
    """Each library has more to send than the server and the kernel accept."""
    with running(layout, folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with stalled_disks(servers):
            calls = delay(workload, WRITES, count=88, size=LARGE_BYTES)
        workload.check(calls)
        workload.check_healthy()


@pytest.mark.full
@pytest.mark.parametrize(("ops", "size"), [SMALL, LARGE])
@pytest.mark.parametrize("layout", ["standalone", "follower"])
def test_long_stall(folder, layout, ops, size):
    scenarios.long_stall(layout, folder, KIND, ops, size)


@only_zooid
@pytest.mark.parametrize("layout", [full("standalone"), "follower"])
def test_rate_limit(folder, layout):
    with running(layout, folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with rate_limit(servers[0], 1):
            calls = delay(workload, size=COSTLY_BYTES)
        workload.check(calls)
        workload.check_healthy()


@only_zooid
@pytest.mark.full
@pytest.mark.parametrize(("size", "cause"), [(SMALL_BYTES, None), (COSTLY_BYTES, LONG_BACKLOG)])
@pytest.mark.parametrize("layout", ["standalone", "follower"])
def test_long_rate_limit(folder, layout, size, cause):
    """The calls wait for longer than the session timeout."""
    with running(layout, folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with rate_limit(servers[0], 1):
            calls = delay(workload, size=size, seconds=SESSION_TIMEOUT_MS / 1000 + DELAY_S)
        workload.check(calls, cause)
        workload.check_healthy()


@only_zooid
@pytest.mark.parametrize(("ops", "size"), [SMALL, LARGE])
def test_election_with_uncommitted_proposals(folder, ops, size):
    with running("follower", folder) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        same(servers[-1].mode(), "leader")
        with stalled_disks(servers):
            calls = delay(workload, ops, size=size, seconds=1)
            servers[-1].kill()
        workload.check(calls)
        workload.check_healthy()


@only_zooid
@pytest.mark.full
@pytest.mark.parametrize(("ops", "size"), [SMALL, LARGE])
def test_slow_election(folder, ops, size):
    """The member holds its clients while it has no quorum."""
    with running("follower", folder) as [member, other, leader]:
        workload = Workload(member, folder)
        workload.check_healthy()
        other.pause()
        leader.kill()
        calls = delay(workload, ops, size=size)
        other.resume()
        workload.check(calls)
        workload.check_healthy()
