"""Runs every command of the alert runbooks on an ensemble from `zooid init`."""

import re
from pathlib import Path

import pytest

from harness import manual
from harness.expect import eventually, require, same
from harness.plugin import FAILED
from harness.process import Process
from harness.server import REPO, ZOOID

pytestmark = pytest.mark.namespaces

PAGE = "docs/reference/alerts.md"
STEPS = manual.steps(PAGE)
COVERED = set()

WITHOUT_FAULT = (
    "ElectsOften", "MemberBehind", "DataDiffer", "SequenceRunningOut", "UnrecoverableError", "MemoryNearlyFull",
    "BackupIsOld", "BackupHasGap", "TreeIsLarge", "QuotaNearlyUsed", "DataDisputed", "FilesRepaired", "SlowDisk",
    "SlowWrites", "SlowReads", "RequestsPileUp", "SessionsExpire", "ConnectionsRefused", "FilesRunOut",
    "ClientLimitNearlyReached", "AccessRulesDiffer", "VoterImpaired",
)
"""These runbooks run on a healthy ensemble."""


def covers(*alerts):
    """Declares the runbooks that a test must pass to `follow`."""
    COVERED.update(f"ZooKeeper{alert}" for alert in alerts)
    return pytest.mark.parametrize("follow", [alerts], indirect=True, ids=["runbooks"])


@pytest.fixture
def follow(request, site):
    """Runs a runbook, with the given exit codes or 0. Its commands only read, so they repeat until the fault shows."""
    remaining = set(request.param)

    def run(alert, *codes):
        section = f"ZooKeeper{alert}"
        with manual.Guide(PAGE, site.shell, section) as guide:
            for code in codes or [0 for step in STEPS if step.section == section]:
                guide.run(code=code, poll=True)
        remaining.remove(alert)

    yield run
    require(not remaining or request.node.stash.get(FAILED, False), f"these runbooks did not run: {remaining}")


def test_every_command_is_covered():
    text = Path(REPO, PAGE).read_text()
    rules = Path(REPO, "deploy/prometheus/alerts.yml").read_text()
    severities = dict(re.findall(r"- alert: (\w+).*?severity: (\w+)", rules, re.S))
    same(COVERED, set(severities), "the alerts with a test")
    same({step.section for step in STEPS}, COVERED, "the sections with a command")
    prose = re.sub(r"(?s)```console\n.*?```", "", text)
    require("```" not in prose, "only console blocks are run")
    same([code for code in re.findall(r"`([^`]*)`", prose) if re.match(r"\w\S*\s", code)], [], "commands outside console blocks")
    for alert, severity in severities.items():
        runbook = prose.split(f"### {alert}\n")[1].split("\n#")[0]
        same("**Critical.**" in runbook, severity == "critical", f"whether {alert} is called critical")
        require(re.search(r"\]\(\S+\.md", runbook), f"{alert} links to no other page")


@covers(*WITHOUT_FAULT)
def test_healthy_ensemble(site, follow):
    site.deploy()
    site.run("zooid create /app blue && zooid cli setquota -n 1 /app")
    site.run("zooid backup --backup /srv/backup --data-dir /var/lib/zooid zk1:2181", "zk1")
    site.kazoo()
    for alert in WITHOUT_FAULT:
        follow(alert)


@covers("DiskNearlyFull", "CapacityAlarm")
def test_full_disks(site, follow):
    site.deploy(disk_mib=64)
    site.disks["zk1"].fill(leave_mib=3)
    follow("DiskNearlyFull", 1)
    site.disks["zk2"].fill(leave_mib=3)
    follow("CapacityAlarm", 1)


def start_empty(site, host):
    site.equip(host)
    site.install(host)


@covers("NextLossStopsWrites", "MemberDown", "WithoutLeader", "MemberNotServing", "WaitingForMember", "MemberRecovering",
        "WritesPossiblyLost")
def test_lost_members(site, follow):
    site.deploy()
    site.run("zooid create /app blue --server zk3")
    site.kill("zk1")
    follow("NextLossStopsWrites", 1)
    follow("MemberDown", 1)
    site.kill("zk2")
    follow("WithoutLeader", 2)
    follow("MemberNotServing", 2)
    start_empty(site, "zk1")
    follow("WaitingForMember", 2)
    follow("MemberRecovering", 2)
    start_empty(site, "zk2")
    follow("WritesPossiblyLost", 1, 0)


@covers("SplitBrain", "ForeignMember", "DataPreserved")
def test_member_started_alone(site, follow):
    site.deploy()
    site.run("zooid create /app blue --server zk1")
    site.run("systemctl stop zooid && cp /etc/zooid/zoo.cfg kept.cfg", "zk1")
    site.run("printf 'dataDir=/var/lib/zooid\\nclientPort=2181\\n' > /etc/zooid/zoo.cfg && systemctl start zooid", "zk1")
    site.run("zooid create /stray --server zk1")
    follow("SplitBrain", 1)
    site.run("cp kept.cfg /etc/zooid/zoo.cfg && systemctl restart zooid", "zk1")
    eventually(lambda: "FOREIGN" in site.status(), "zk1 is foreign")
    follow("ForeignMember")
    for step in manual.steps("docs/guides/replace-disk.md"):
        if step.section == "Reset a member":
            site.run(step.command, step.host and "zk1")
    site.wait_healthy()
    follow("DataPreserved")


@covers("CertificateEnds", "AuditLinesLost")
def test_tls_and_audit(site, follow):
    """These two alerts cannot fire without their feature."""
    site.deploy("--tls")
    follow("CertificateEnds")
    site.run("echo audit.enable=true >> /etc/zooid/zoo.cfg && systemctl restart zooid", "zk1")
    follow("AuditLinesLost")


@covers("LinkStopped", "LinkLags", "LinkConflicts", "DnsFails", "DnsStale")
def test_link_and_dns(site, follow, folder):
    def start(host, command):
        Process(folder).launch(["ip", "netns", "exec", host, ZOOID, *command.split()], cwd=folder)

    site.deploy()
    site.run("zooid create /app blue && zooid create /services && zooid create /services/web")
    site.run("zooid context add standby --server zk4 && zooid reload --set api.access=all")
    start("zk4", "serve")
    start("zk1", "link run --name standby --from localhost:8080 --to zk4:2181 --map /app")
    site.run("zooid wait /app --server zk4")
    follow("LinkStopped")
    follow("LinkLags")
    site.run("zooid set /app green --server zk4")
    follow("LinkConflicts", 1)
    follow("DnsStale")
    site.kill("zk1", "zk2", "zk3")
    start("zk4", "dns --zone svc.example.org --server zk1,zk2,zk3 --metrics zk4:9153")
    follow("DnsFails")
