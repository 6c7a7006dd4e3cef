"""A hold outlasts the processes of a command that a signal has ended."""

import os
import signal

import pytest

from harness.pool import pooled
from harness.process import wait_for_message

from .tool import gone, runs

# The worker finishes only when the test says so, or its directory is removed.
WORKER = """sh -c 'trap "" TERM; echo $$ > worker; until test -e finish || ! test -e worker; do sleep 0.02; done'"""


def job(tool, *words, script=f"{WORKER}; true"):
    for name in "worker", "finish":
        (tool.folder / name).unlink(missing_ok=True)
    return tool.start(*words, "sh", "-c", script), tool.file("worker")


@pooled
def test_each_hold_waits_for_the_worker(tool):
    tool.run("queue", "put", "/slow/queue", "job")
    for *words, separator in (
        ["lock", "/slow/lock", "--"],
        ["elect", "--once", "/slow/elect", "--"],
        ["semaphore", "--leases=1", "/slow/semaphore", "--"],
        ["queue", "take", "/slow/queue", "--exec"],
    ):
        holder, worker = job(tool, *words, separator)
        successor = tool.start(*words, separator, "test", "-e", "finish")
        holder.terminate()
        wait_for_message(holder, f"{worker.strip()} (sh)")
        (tool.folder / "finish").touch()
        tool.end(successor)
        gone(worker)
        tool.end(holder, code=-signal.SIGTERM)


@pooled
def test_a_second_signal_kills_the_worker_but_no_daemon(tool):
    daemon = "setsid sh -c 'trap \"\" TERM; echo $$ > daemon; exec sleep 600' > /dev/null 2>&1 &"
    holder, worker = job(tool, "lock", "/slow/second", "--", script=f"{daemon} {WORKER}; true")
    daemon = tool.file("daemon")
    try:
        holder.terminate()
        wait_for_message(holder, "until these processes exit")
        holder.terminate()
        tool.end(holder, code=-signal.SIGTERM)
        gone(worker)
        assert runs(daemon)
    finally:
        os.kill(int(daemon), signal.SIGKILL)


@pooled
def test_an_orphan_in_another_group_is_waited_for_after_a_kill(tool):
    holder, worker = job(tool, "lock", "/slow/orphan", "--", script=f"echo $$ > shell; (timeout 600 {WORKER} &); exec sleep 600")
    os.kill(int(tool.file("shell")), signal.SIGKILL)
    wait_for_message(holder, f"{worker.strip()} (sh)")
    tool.run("lock", "--no-wait", "/slow/orphan", "true", code=1)
    (tool.folder / "finish").touch()
    tool.end(holder, code=137)


@pooled
def test_a_command_that_exits_by_itself_releases_at_once(tool):
    holder, worker = job(tool, "lock", "/slow/itself", "--", script=f"{WORKER} > /dev/null 2>&1 &")
    try:
        tool.end(holder)
        assert runs(worker)
    finally:
        os.kill(int(worker), signal.SIGKILL)


@pytest.mark.full
@pooled
def test_a_worker_is_killed_after_the_grace_period(tool):
    holder, worker = job(tool, "lock", "/slow/grace", "--")
    holder.terminate()
    tool.end(holder, code=-signal.SIGTERM)
    assert "killing" in tool.complaints
    gone(worker)
