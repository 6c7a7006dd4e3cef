"""A refused write returns its error and has no effect. Reads and sessions continue, and writes resume afterwards."""

from pathlib import Path

import pytest
from harness import wire
from harness.expect import eventually, require
from harness.plugin import full, zooid_only
from harness.server import KIND

from . import scenarios
from .driver import NOT_READ_ONLY, QUOTA_EXCEEDED, THROTTLED
from .servers import running, session, wait_for_code
from .workload import REFUSAL_ROUNDS, Workload

MAX_TREE_BYTES = 4_000_000
FILLER_BYTES = 500_000


@zooid_only
@pytest.mark.parametrize("layout", [full("standalone"), "follower"])
def test_memory_alarm(folder, layout):
    with running(layout, folder, {"maxTreeBytes": MAX_TREE_BYTES}) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        with session(servers[0]) as client:
            with pytest.raises(wire.Refused, match=str(QUOTA_EXCEEDED)):
                for number in range(2 * MAX_TREE_BYTES // FILLER_BYTES):
                    client.create(f"/filler-{number}", bytes(FILLER_BYTES))
            workload.check_refusal(QUOTA_EXCEEDED)
            for filler in range(number):
                client.delete(f"/filler-{filler}")
        wait_for_code(servers[0], 0)
        workload.check_healthy()


@zooid_only
@pytest.mark.parametrize("layout", ["standalone", full("follower")])
def test_audit_refusal(folder, layout):
    def enable_audit(server):
        server.settings |= {"audit.enable": "true", "audit.file": f"{server.folder}/audit.log", "audit.whenFull": "refuse"}

    with running(layout, folder, setup=enable_audit) as servers:
        workload = Workload(servers[0], folder)
        workload.check_healthy()
        # The server reopens a file that was replaced.
        log, link = Path(servers[0].folder, "audit.log"), Path(folder, "link")
        link.symlink_to("/dev/full")
        link.replace(log)
        wait_for_code(servers[0], THROTTLED)
        workload.check_refusal(THROTTLED)
        log.unlink()
        wait_for_code(servers[0], 0)
        workload.check_healthy()


@pytest.mark.full
@pytest.mark.parametrize("layout", ["standalone", "follower"])
def test_hard_quota(folder, layout):
    scenarios.hard_quota(layout, folder, KIND)


@pytest.mark.parametrize("kind", [KIND, pytest.param("j", id="reference", marks=[pytest.mark.full, pytest.mark.java])])
def test_read_only_mode(folder, kind):
    # A read-only Java member opens only local sessions.
    settings = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}
    with running("follower", folder, settings, kind, lambda it: it.properties.append("-Dreadonlymode.enabled=true")) as servers:
        member = servers[0]
        workload = Workload(member, folder, read_only=True)
        # A member that was in the quorum would first wait for a new leader.
        for server in servers:
            server.kill()
        member.start_as_configured()
        eventually(lambda: member.mode() == "read-only", f"{member!r} is read-only")
        unsupported = [driver for driver in workload.drivers if not driver.library.has_read_only]
        workload.drivers = [driver for driver in workload.drivers if driver.library.has_read_only]
        for driver in unsupported:
            driver.start()
        # Java's refusals overtake the replies to earlier reads, and its refusal of a multi aborts the C client.
        workload.check_refusal(NOT_READ_ONLY, [["get"], ["create", "set"]] if member.is_java else REFUSAL_ROUNDS)
        for driver in unsupported:
            require(driver.alive() and not driver.is_ready(), f"{driver!r} has a session on a read-only member")
