"""A damaged member repairs itself, and never makes the ensemble lose a write that another member still has."""

import re
import shlex
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.hosts.profile import PLAIN
from harness.plugin import full

from . import faults
from .cluster import (
    OBSERVATION_S,
    Cluster,
    advice,
    also_plain,
    count,
    count_in_copy,
    fill,
    follow,
    preserved,
    require_not_serving,
    separate_logs,
    serves_within,
    succeed,
)
from .faults import FAULTS
from .scenario import EARLY, LATE, with_healthy_peers, with_lagging_peer, write_history, write_late

pytestmark = pytest.mark.namespaces

DETECTABLE = [name for name in FAULTS if name != "old_image"]


def each_fault(names, sample):
    return pytest.mark.parametrize("fault", [name if name in sample else full(name) for name in names])


@each_fault(FAULTS, sample=("middle_entry",))
def test_member_recovers_from_healthy_peers(cluster, fault):
    victim = with_healthy_peers(cluster)
    term = cluster.term()
    bystander = term.leader.client()
    FAULTS[fault].apply(victim)
    cluster.serve(victim)
    term.require_same_leader()
    if not term.was_interrupted():
        bystander.sync()
    cluster.require_nodes(early=EARLY, late=LATE)
    cluster.require_healthy()

    # The repair is durable: the member votes after a crash.
    cluster.end()
    cluster.serve(cluster.members[0], victim)
    assert count(victim, "/late") == LATE


def require_no_loss(cluster, fault):
    lagging, victim, intact = cluster.members
    FAULTS[fault].apply(victim)
    cluster.start(lagging, victim)
    if serves_within(OBSERVATION_S, lagging, victim):
        assert count(cluster.leader(), "/late") == LATE
    cluster.serve(intact)
    cluster.require_nodes(early=EARLY, late=LATE)
    cluster.require_healthy()


@each_fault(DETECTABLE, sample=("wiped",))
def test_no_loss_beside_a_lagging_member_after_a_clean_stop(cluster, fault):
    with_lagging_peer(cluster)
    cluster.stop()
    require_no_loss(cluster, fault)


@pytest.mark.parametrize("deploy", [PLAIN], indirect=True, ids=str)
def test_no_loss_without_tls(cluster):
    with_lagging_peer(cluster)
    cluster.stop()
    require_no_loss(cluster, "zeroed_sector")


@each_fault(DETECTABLE, sample=("short_log",))
def test_no_loss_beside_a_lagging_member_after_a_crash(cluster, fault):
    _, victim, _ = with_lagging_peer(cluster)
    zxid = victim.zxid()
    eventually(lambda: faults.has_recorded(victim, zxid), "the member records its position")
    cluster.end()
    require_no_loss(cluster, fault)


@each_fault(("missing_log", "short_log", "zeroed_sector"), sample=())
def test_writes_just_before_a_crash_are_served_or_preserved(cluster, fault):
    """The recorded position lags the log, so the outcome depends on timing."""
    lagging, victim, intact = with_lagging_peer(cluster)
    cluster.end()
    FAULTS[fault].apply(victim)
    cluster.start(lagging, victim)
    serves_within(OBSERVATION_S, lagging, victim)
    cluster.start(intact)
    eventually(lambda: intact.mode() or "is foreign" in cluster.findings(), cluster.findings)
    if not intact.mode():
        follow(intact, advice(cluster.findings, "reset"))
        cluster.start(intact)
    if count(cluster.leader(), "/late") != LATE:
        cluster.wait_for_finding(r"server\.3.*preserved")
        assert count_in_copy(preserved(intact)[-1], "/late") == LATE


@pytest.mark.parametrize("stop", [Cluster.stop, full(Cluster.end)])
def test_old_image_without_a_witness_is_reported_when_the_intact_member_returns(cluster, stop):
    lagging, victim, intact = with_lagging_peer(cluster)
    zxid = intact.zxid()
    eventually(lambda: faults.has_recorded(intact, zxid), "the member records its position")
    stop(cluster)
    faults.restore_image(victim)
    fill(cluster.serve(lagging, victim), "/new", 5)

    cluster.start(intact)
    cluster.wait_for_finding(r"server\.3.*is foreign")
    follow(intact, advice(cluster.findings, "reset"))
    cluster.serve(intact)
    cluster.require_nodes(early=EARLY, new=5)
    assert preserved(intact)[-1].name in succeed(*advice(cluster.findings, "verify"), on=intact)
    assert count_in_copy(preserved(intact)[-1], "/late") == LATE


@pytest.mark.full
def test_old_image_is_detected_by_a_witness(cluster):
    write_history(cluster)
    witness, victim, intact = cluster.members
    fill(cluster.leader(), "/witnessed", 5)
    cluster.restart_all()
    witness.stop()
    write_late(cluster)
    cluster.stop()
    require_no_loss(cluster, "old_image")


@pytest.mark.full
def test_member_without_its_log_volume_waits(deploy, folder):
    cluster = deploy(setup=separate_logs)
    lagging, victim, intact = with_lagging_peer(cluster)
    cluster.end()
    victim.settings["dataLogDir"].rename(Path(folder, "unmounted"))
    victim.settings["dataLogDir"].mkdir()
    cluster.start(lagging, victim)
    require_not_serving(lagging, victim)
    cluster.serve(intact)
    cluster.require_nodes(early=EARLY, late=LATE)


@pytest.mark.full
def test_wiped_member_does_not_let_an_epoch_repeat(cluster):
    intact, victim, old_leader = cluster.members
    fill(cluster.begin(), "/early", EARLY)
    old_leader.kill()
    write_late(cluster)
    cluster.end()
    victim.wipe()
    cluster.start(victim, old_leader)
    require_not_serving(victim, old_leader)
    cluster.serve(intact)
    cluster.require_nodes(early=EARLY, late=LATE)


@pytest.mark.full
def test_two_wiped_members_recover_from_the_third(cluster):
    fill(cluster.begin(), "/early", EARLY)
    cluster.wait_in_sync()
    for member in cluster.members[1:]:
        member.kill()
        member.wipe()
    cluster.serve(*cluster.members[1:])
    cluster.require_nodes(early=EARLY)


def cut_all_logs(cluster):
    """Restarts the ensemble without the end of /late, and returns the intact logs. The first member keeps the most."""
    cluster.begin()
    write_late(cluster)
    cluster.stop()
    intact = {}
    for member, entry in zip(cluster.members, (200, 100, 50)):
        log = faults.files(member, "log")[-1]
        intact[member] = Path(member.folder, log.name)
        faults.copy(log, member.folder)
        faults.cut_log(member, entry)
    cluster.start(*cluster.members[1:])
    cluster.wait_for_finding(r"waiting for server\.1")
    cluster.start(cluster.members[0])
    wait_for_known_loss(cluster)
    return intact


def wait_for_known_loss(cluster):
    finding = "no voter has the committed writes"
    eventually(lambda: finding in cluster.findings() or any(one.mode() for one in cluster.members), cluster.findings)
    require_not_serving(*cluster.members)
    eventually(lambda: any("no voter has all committed writes" in one.log() for one in cluster.members), "the error is logged")


@also_plain
def test_advice_accepts_a_loss_on_all_voters(cluster):
    cut_all_logs(cluster)
    most_complete = cluster.members[0]
    plan = follow(most_complete, advice(cluster.findings, "recover"))
    (confirmation,) = re.findall(r"^ +zooid (recover .*--yes)$", plan, re.M)
    follow(most_complete, shlex.split(confirmation))
    assert 100 < count(cluster.serve(most_complete), "/late") < 200
    cluster.require_nodes()


@pytest.mark.full
def test_one_intact_log_ends_a_loss_on_all_voters(cluster):
    intact = cut_all_logs(cluster)
    member = cluster.members[2]
    member.stop()
    faults.copy(intact[member], faults.directory(member))
    cluster.serve(member)
    cluster.require_nodes(late=LATE)
    cluster.require_healthy()


@pytest.mark.full
def test_returned_files_end_a_loss_on_all_voters(deploy):
    """The first start sets the logs after the gap aside, and the second must take them back."""
    cluster = deploy(settings={"snapCount": EARLY})
    cluster.begin()
    write_late(cluster)
    cluster.stop()
    for member in cluster.members:
        first_log, *later_logs = faults.files(member, "log")
        assert later_logs
        Path(member.folder, "moved").mkdir()
        for file in [first_log, *faults.files(member, "snapshot")]:
            file.rename(Path(member.folder, "moved", file.name))
    cluster.start()
    wait_for_known_loss(cluster)

    cluster.stop()
    for member in cluster.members:
        faults.copy(f"{member.folder}/moved/.", faults.directory(member))
    cluster.serve()
    cluster.require_nodes(late=LATE)
    cluster.require_healthy()


@each_fault(("wiped", "short_log", "middle_entry"), sample=("wiped",))
def test_advice_ends_the_wait_for_a_lost_member(cluster, fault):
    lagging, victim, lost = with_lagging_peer(cluster)
    cluster.stop()
    FAULTS[fault].apply(victim)
    cluster.start(lagging, victim)
    cluster.wait_for_finding(r"waiting for server\.3")
    # Until the two members have met, each reports a lost quorum, which has another command.
    command = advice(victim.log, "recover -c zoo.cfg --lost")
    assert advice(lambda: cluster.findings(victim), "recover -c zoo.cfg --lost") == command

    most_complete = lagging if fault == "wiped" else victim
    cluster.stop()
    plan = follow(most_complete, command)
    (confirmation,) = re.findall(r"^ +zooid (recover .*--yes)$", plan, re.M)
    follow(most_complete, shlex.split(confirmation))
    fill(cluster.serve(lagging, victim), "/new", 5)
    assert (count(lagging, "/late") > 0) == (most_complete is victim)

    cluster.serve(lost)
    cluster.require_nodes(early=EARLY, new=5)
    assert count_in_copy(preserved(lost)[-1], "/late") == LATE


@pytest.mark.parametrize("stop", ["clean", full("crash")])
def test_logs_that_are_removed_under_running_members_are_rewritten(cluster, stop):
    fill(cluster.begin(), "/early", EARLY)
    cluster.wait_in_sync()
    for member in cluster.members:
        faults.remove_log(member)
    write_late(cluster)
    if stop == "clean":
        cluster.stop()
    else:
        eventually(lambda: all(one["scrub_repairs"] for one in cluster.status()["integrity"]["members"]), cluster.findings)
        cluster.end()
    cluster.serve()
    cluster.require_nodes(early=EARLY, late=LATE)
