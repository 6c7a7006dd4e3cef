"""Applications across many leader failures, and conditions that must cause no election. Run them with `-m slow`.

`--rounds` sets the number of failures, or the duration in seconds.
"""

import contextlib
import functools
import itertools
import os
import subprocess
from pathlib import Path

import pytest

from harness.expect import eventually, note, require, same
from harness.server import INTEROP_OUT, QUICK
from quorum.partitions import faults

from .libraries import JAVA, Program
from .scenario import LEADER_FAULTS, PRODUCTION, Scenario, full_load, running_cluster, wide_area_links

KAFKA = Path(__file__).parents[2] / "clients" / "kafka"
FAILURES = 20
OUTAGE_S = 10
"""A leader that returns sooner may count as merely late. That doubles the suspicion timeout, until a failover disconnects Kafka."""
NETWORK_FAULTS = (faults.leader_isolated, faults.leader_cannot_receive, faults.leader_cannot_send)

pytestmark = [pytest.mark.slow, pytest.mark.namespaces(on_host=lambda _: subprocess.run([KAFKA / "install"], check=True))]


def start_broker(folder, member):
    properties = Path(folder, "broker.properties")
    properties.write_text(
        f"broker.id=1\nlisteners=PLAINTEXT://127.0.0.1:9092\nlog.dirs={folder}/topics\nlog.cleaner.enable=false\n"
        f"zookeeper.connect={member.connect_string}\nzookeeper.connection.timeout.ms=60000\n"
    )
    java = ["java", "-Xmx512m", QUICK, f"-Dlog4j.configuration=file:{KAFKA}/log4j.properties", "-cp", f"{INTEROP_OUT}/kafka/lib/*"]
    broker = Program(os.path.join(folder, "broker"), [*java, "kafka.Kafka", str(properties)])
    eventually(lambda: broker.alive() and "Ready to serve as the new controller" in broker.log(), "the broker is the controller")
    return broker


def lasting(fault):
    """Keeps a silent leader away for `OUTAGE_S` after its successor serves."""

    @functools.wraps(fault)
    def run(scenario):
        if fault is faults.leader_paused:
            fault(scenario, OUTAGE_S)
        else:
            fault(scenario)
            scenario.last(OUTAGE_S if fault in NETWORK_FAULTS else 0)

    return run


@pytest.mark.java
def test_leader_latch_and_kafka_see_no_state_change(folder, seed, rounds):
    with running_cluster("zzz", folder, PRODUCTION) as cluster, contextlib.ExitStack() as stack:
        first, second, _ = cluster.ensemble.members
        broker, client = start_broker(folder, first), first.client(timeout_ms=600_000)
        holder = Program(os.path.join(folder, "holder"), [*JAVA, "Latch", first.connect_string, "/latch"])
        eventually(lambda: holder.alive() and "state LEADER" in holder.lines, "the first latch leads")
        standby = Program(os.path.join(folder, "standby"), [*JAVA, "Latch", second.connect_string, "/latch"])
        eventually(lambda: standby.alive() and len(client.children("/latch")) == 2, "the second latch waits")

        def registrations():
            return [client.exists(path) for path in ("/brokers/ids/1", "/controller", "/controller_epoch", "/latch")]

        before = registrations()
        require(all(before), f"a registration is missing: {before}")
        scenario = stack.enter_context(Scenario(cluster, seed))
        for fault in itertools.islice(itertools.cycle(LEADER_FAULTS), rounds or FAILURES):
            scenario.move_leadership(scenario.victim)
            faults.inject(scenario, lasting(fault))
            same(sorted(holder.lines), ["state CONNECTED", "state LEADER"], f"the holder's states after {fault.__name__}")
            same(standby.lines, ["state CONNECTED"], f"the standby's states after {fault.__name__}")
            same(broker.log().count("Opening socket connection"), 1, f"the broker's connections after {fault.__name__}")
            same(registrations(), before, f"the registrations after {fault.__name__}")
        require(broker.alive(), "the broker runs")
        scenario.require_no_disconnect()
        scenario.verify_history()

        # The standby's watch was set before all these elections.
        client.delete("/latch/" + min(client.children("/latch"), key=lambda name: name[-10:]))
        eventually(lambda: "state LEADER" in standby.lines, "the second latch takes over")


@pytest.mark.parametrize(
    ("condition", "seconds", "options"),
    [
        pytest.param(full_load, 600, {"tmpfs": False}, id="full_load"),
        pytest.param(wide_area_links, 300, {"slow_links": True}, id="wide_area_links"),
    ],
)
def test_no_election(folder, seed, rounds, condition, seconds, options):
    with running_cluster("zzz", folder, PRODUCTION, **options) as cluster, Scenario(cluster, seed) as scenario:
        epoch = scenario.epoch()
        condition(scenario, rounds or seconds)
        require(scenario.network.heal() != 0, "no packet was lost")
        scenario.go_on(*scenario.members, count=5)
        same(scenario.epoch(), epoch, "the epoch")
        same([client.losses for client in scenario.crowd.clients if client.losses], [], "lost connections")
        note(f"{scenario.leader().zxid() & 0xFFFFFFFF} transactions")
