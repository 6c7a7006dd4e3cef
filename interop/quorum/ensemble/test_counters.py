"""Ensembles whose sequence counters jump, and whose leader runs out of zxids.

`ZOOID_RELEASED=BINARY interop/run ensemble -m slow -k released` rolls back to that release."""

import json
import os
import subprocess

import pytest

from harness import aged, wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, note, require, same
from harness.plugin import on
from harness.server import ZOOID
from harness.writer import Writer, wait_for_writes

from .checks import same_trees

FAR = 1_500_000_000
EPOCH_LENGTH = 500
ROLLOVERS = 5


def import_queue(member, path, counter):
    line = json.dumps({"path": path, "next_sequence": counter})
    command = [ZOOID, "cli", "--server", member.connect_string, "import", "-"]
    return subprocess.run(command, input=line, capture_output=True, text=True, check=False, timeout=DEADLINE_S)


@on("jzz")
def test_java_agrees_on_a_raised_counter(ensemble):
    """The request goes through the Java follower, which later restarts on its log and then leads."""
    java, *others = ensemble.members
    before = ensemble.wait_in_sync()
    done = import_queue(java, "/queue", FAR)
    same(done.returncode, 0, done.stderr)
    require(ensemble.wait_in_sync() - before < 10, "the raise takes one transaction")
    same(aged.next_item(java.client(), "/queue"), FAR, "the first number")
    same_trees(ensemble)
    same(java.monitor()["zk_digest_mismatches_count"], "0", "wrong digests on Java")

    # Java leads once it is the only member with the last write.
    others[0].stop()
    ensemble.wait_ready()
    same(aged.next_item(java.client(), "/queue"), FAR + 1, "the second number")
    ensemble.wait_in_sync()
    for member in (java, others[1]):
        member.kill()
    ensemble.start(java, others[0])
    same(ensemble.wait_ready(), java, "the leader")
    same(aged.next_item(others[0].client(), "/queue"), FAR + 2, "the number under Java")
    same(import_queue(others[0], "/near", 2000).returncode, 0, "the exit code of steps")
    same(aged.next_item(java.client(), "/near"), 2000, "the number after steps")
    done = import_queue(others[0], "/far", FAR)
    require(done.returncode == 1 and "a leader that runs Zooid" in done.stderr, done.stderr)
    ensemble.start(others[1])
    ensemble.wait_ready()
    same_trees(ensemble)


@pytest.mark.slow
def test_released_server_replays_a_jump_without_digests(folder):
    """Without its record and without digests, a server checks the start of an epoch against the counters of its tree."""
    released = os.environ.get("ZOOID_RELEASED", "")
    require(os.path.isfile(released), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
    with Ensemble("zzz", folder, {"digest.enabled": "false", "snapCount": 100_000}) as ensemble:
        ensemble.leader().client().create("/queue")
        ensemble.restart_all()
        done = import_queue(ensemble.leader(), "/queue", FAR)
        same(done.returncode, 0, done.stderr)
        ensemble.wait_in_sync()
        for member in ensemble.members:
            member.kill()
        for member in ensemble.members:
            os.remove(os.path.join(member.data, "version-2", "zooid-record"))
            verified = subprocess.run([released, "verify", member.data], capture_output=True, text=True, check=False)
            same(verified.returncode, 0, verified.stdout + verified.stderr)
            member.binary = released
        ensemble.begin()
        for offset, member in enumerate(ensemble.members):
            same(aged.next_item(member.client(), "/queue"), FAR + offset, f"the number on {member!r}")
            require("are missing" not in member.log(), member.log_tail())


class Counter(Writer):
    """Writes one node with its expected version, so that a lost or a repeated write fails."""

    def __init__(self, member):
        super().__init__(repr(member), interval_s=0.001)
        self.client, self.path = member.client(), f"/counter-{member.sid}"
        self.client.create(self.path)

    def write(self):
        self.acknowledge(self.client.call(wire.SET, wire.set_data(self.path, b"", len(self.acknowledged))).zxid)

    def pauses_ms(self):
        """The time between the last reply of each epoch and the first of the next."""
        zxids, times = self.acknowledged, self.times
        return [1000 * (times[at] - times[at - 1]) for at in range(1, len(zxids)) if zxids[at] >> 32 != zxids[at - 1] >> 32]


def test_clients_keep_writing_when_the_zxids_run_out(folder):
    """The members start on the aged data. `-s` shows the pause."""
    settings = {"testingonly.initialZxid": 0xFFFF_FFFF - EPOCH_LENGTH, "snapCount": 100_000}
    with Ensemble("zzz", folder, settings, setup=lambda member: aged.write_aged(member.data)) as ensemble:
        writers = [Counter(member) for member in ensemble.members]
        with writers[0], writers[1], writers[2]:
            while min(len(writer.pauses_ms()) for writer in writers) < ROLLOVERS:
                require(len(writers[0].acknowledged) < 10 * ROLLOVERS * EPOCH_LENGTH, "the epochs end")
                wait_for_writes(writers, 50)
        last = max(zxid & 0xFFFF_FFFF for writer in writers for zxid in writer.acknowledged)
        same(last, EPOCH_LENGTH - 1, "the last counter of an epoch")
        for writer in writers:
            same(writer.client.exists(writer.path)["version"], len(writer.acknowledged), f"the writes of {writer.name}")
        pauses = sorted(pause for writer in writers for pause in writer.pauses_ms())
        note(f"{len(pauses)} pauses: median {pauses[len(pauses) // 2]:.0f} ms, longest {pauses[-1]:.0f} ms; no client was disconnected")
