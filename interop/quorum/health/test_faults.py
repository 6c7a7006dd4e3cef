"""Injects real faults, checks every report from every vantage point, and then does what `zooid status` allows or advises."""

import contextlib
import json
import re
import signal

import pytest

from harness.expect import eventually, require, same
from harness.hosts.packaged import ROOT, USER_ID
from harness.plugin import full

from .claims import false_assurances, read_roles, require_true_reports
from .faults import BACKUP, CERTIFICATE, HUNG, KILLED, KINDS, SETTINGS, Faults
from .reports import Reporter, named

pytestmark = pytest.mark.namespaces(freezes=True)

DIRECT, PROXIED = NETWORKS = "direct", "proxied"
BACKUP_INTERVAL_S = 1
BACKUP_LISTING_INTERVALS = 60
RECOVER = re.compile(r"`(zooid recover -c \S+ --alone)`")


def table(names, rows, sample):
    """Runs each row on both networks. `--sample` runs only the cases in `sample`."""
    cases = [(*row, network) for row in rows for network in NETWORKS]
    require(set(sample) <= set(cases), f"{sample} is not in the table")
    return pytest.mark.parametrize(f"{names}, network", [case if case in sample else full(*case) for case in cases])


@pytest.fixture
def start(reference):
    """Returns the deployment, its faults and its reporter."""
    with contextlib.ExitStack() as stack:

        def start(network, members=3, settings=None):
            site = reference(members, SETTINGS | (settings or {}), proxied=network == PROXIED)
            faults = Faults(site)
            stack.callback(faults.repair)
            return site, faults, Reporter(site)

        yield start


def inject(faults, targets):
    """`targets` is a text such as `hung-leader+killed-follower`."""
    leader = faults.site.leader()
    followers = [host for host in faults.site.members if host != leader]
    for kind, _, role in (target.rpartition("-") for target in targets.split("+")):
        faults.inject(kind, leader if role == "leader" else followers.pop())


def wait_healthy(site, reporter):
    site.wait_for_writes()
    eventually(lambda: reporter.status().state == "healthy", lambda: reporter.status().output)


def stop_what_may_stop(site, faults, reporter, roles, reports):
    """Stops a follower, the leader and the faulty members in turn, if a report allows it. Writes must continue without each."""
    allowed = [host for host in site.members if any(report.may_stop.get(host) for report in reports)]
    followers = [host for host in allowed if host in faults.sound and host != roles.leader]
    for host in [*followers[:1], *({roles.leader} & set(allowed) & set(faults.sound))]:
        eventually(lambda: reporter.may_stop(host).may_stop[host], f"{host} may still stop")
        site.run("systemctl stop zooid", host)
        site.wait_for_writes(set(faults.sound) - {host})
        site.run("systemctl start zooid", host)
        site.wait_for_writes(faults.sound)
    for host in set(allowed) & set(faults.members) - set(faults.of_kind(KILLED)):
        # SIGTERM does not end a frozen server, or one whose disk hangs. One without disk space may have exited.
        with contextlib.suppress(ProcessLookupError):
            site.signal(host, signal.SIGKILL)
    site.wait_for_writes(faults.sound)


def repair_and_restart(site, faults, reporter, hosts):
    faults.repair()
    for host in sorted(hosts):
        site.run("systemctl restart zooid", host)
    wait_healthy(site, reporter)


def check_and_act(site, faults, reporter):
    """For an ensemble that keeps its quorum."""
    roles, reports = require_true_reports(reporter, faults)
    if roles.leader in faults.of_kind(HUNG):
        eventually(lambda: read_roles(faults).leader in faults.sound, "the leader with the hung disk hands over")
        roles, reports = require_true_reports(reporter, faults)
    stop_what_may_stop(site, faults, reporter, roles, reports)
    warned = named(" ".join(warning["about"] for warning in reports[0].warnings))
    repair_and_restart(site, faults, reporter, warned)


def advice_to_survivor(faults, reporter):
    """Waits until each view names the missing members and a recovery as the survivor's next steps, and returns those."""
    [survivor] = faults.sound
    reports = []

    def advice(report):
        require(not (wrong := list(false_assurances(report, faults))), f"{report}: {wrong} in {report.output}")
        return " ".join(warning["advice"] for warning in report.warnings if named(warning["about"]) == {survivor})

    def is_complete():
        reports[:] = reporter.status(), reporter.status(survivor), reporter.doctor(None), reporter.console(survivor)
        return all("start" in text and named(text) == set(faults.members) and RECOVER.search(text) for text in map(advice, reports))

    eventually(is_complete, lambda: f"advice to {survivor} in {[report.output for report in reports]}")
    same({report.state for report in reports}, {"down"}, "the states")
    return advice(reports[0])


def renew_certificates(site, age):
    """Gives each member a certificate that lasts one day and was issued `age` ago, as the guide to TLS does."""

    def reloads():
        return [site.log(host).count("reloaded the TLS certificates") for host in site.members]

    before = reloads()
    site.run(f"faketime -f -{age} zooid tls init --renew --days 1 --dir prod/tls --member {' '.join(site.members)}")
    for host in site.members:
        site.run(f"scp prod/tls/{host}.pem root@{host}:/etc/zooid/member.pem")
    # Each member has one store for its clients, and one for its peers.
    eventually(lambda: all(now >= then + 2 for now, then in zip(reloads(), before)), "the members reload their certificates")


@pytest.mark.full
def test_the_reference_deployment_is_that_of_the_guide(reference):
    site = reference()
    assert site.shell("zooid doctor").returncode == 0
    assert min(read_roles(Faults(site)).epochs) >= 2
    for host in site.members:
        assert site.run(f"stat -c %u /proc/{site.pid(host)}/") == f"{USER_ID}\n"
        assert site.run("setpriv --reuid zooid --regid zooid --clear-groups find /etc/zooid -writable", host) == ""
        assert {"sslQuorum=true", "server.1=zk1:2888:3888"} <= set((ROOT / host / "conf/zoo.cfg").read_text().splitlines())


@table("members", [(3,), (5,)], sample=[])
def test_no_fault(start, members, network):
    check_and_act(*start(network, members))


@table("members", [(3,), (5,)], sample=[(3, DIRECT)])
def test_certificates_that_last_one_day(start, members, network):
    site, faults, reporter = start(network, members)
    renew_certificates(site, age="20h")
    faults.other.add(CERTIFICATE)
    require_true_reports(reporter, faults)
    renew_certificates(site, age="0h")
    faults.other.clear()
    check_and_act(site, faults, reporter)


@table(
    "members, targets",
    [
        *((3, f"{kind}-{role}") for kind in KINDS for role in ("follower", "leader")),
        (5, "hung-follower"),
        (5, "hung-follower+killed-leader"),
        (5, "frozen-follower+cut-off-follower"),
        (5, "full-follower+hung-follower"),
    ],
    sample=[(3, "hung-follower", DIRECT), (3, "cut-off-leader", PROXIED)],
)
def test_a_minority_fails(start, members, targets, network):
    site, faults, reporter = start(network, members)
    inject(faults, targets)
    check_and_act(site, faults, reporter)


@pytest.mark.parametrize("network", [DIRECT, full(PROXIED)])
def test_the_link_between_the_followers_is_cut(start, network):
    site, faults, reporter = start(network)
    faults.cut(*set(site.members) - {site.leader()})
    check_and_act(site, faults, reporter)


@table(
    "targets",
    [("killed-follower+killed-leader",), ("killed-follower+frozen-follower",), ("frozen-follower+frozen-leader",),
     ("cut-off-follower+cut-off-follower",)],
    sample=[],
)
def test_a_majority_is_absent(start, targets, network):
    site, faults, reporter = start(network)
    inject(faults, targets)
    require_true_reports(reporter, faults)
    repair_and_restart(site, faults, reporter, named(advice_to_survivor(faults, reporter)))


@table(
    "targets",
    [("hung-follower+killed-follower",), ("hung-follower+hung-follower",), ("hung-follower+hung-leader",),
     ("full-follower+killed-follower",), ("full-follower+full-leader",)],
    sample=[],
)
def test_a_majority_cannot_write(start, targets, network):
    site, faults, reporter = start(network)
    inject(faults, targets)
    _, reports = require_true_reports(reporter, faults)
    warned = named(" ".join(f"{warning['about']} {warning['text']}" for warning in reports[0].warnings))
    require(warned >= set(faults.members), f"no warning names each of {faults.members}: {reports[0].output}")
    repair_and_restart(site, faults, reporter, faults.of_kind(*KINDS))


@table(
    "targets",
    [("killed-follower+killed-follower",), ("killed-leader+killed-follower",)],
    sample=[("killed-follower+killed-follower", PROXIED)],
)
def test_a_lost_majority_is_recovered(start, targets, network):
    site, faults, reporter = start(network)
    inject(faults, targets)
    require_true_reports(reporter, faults)
    [survivor], command = faults.sound, RECOVER.search(advice_to_survivor(faults, reporter))[1]
    site.run("systemctl stop zooid", survivor)
    plan = site.shell(f"cd /etc/zooid && {command}", survivor).stdout
    if network == PROXIED and "--despite-running" in plan:
        assert "are running" not in plan, "the lost members only seem to accept connections"
        plan = site.shell(f"cd /etc/zooid && {command} --despite-running", survivor).stdout
    confirmation = re.search(r"^ +(zooid recover .*--yes.*)$", plan, re.MULTILINE)
    require(confirmation, f"`{command}` prints no command that recovers: {plan}")
    site.run(f"cd /etc/zooid && {confirmation[1]}", survivor)
    # The plan warns that writes which only the lost members had are discarded.
    last_zxid = int(re.search(r"Writes after (0x\w+) may be lost", plan)[1], 16)
    for host in faults.members:
        site.writers[host].close()
        site.writers[host].acknowledged = [write for write in site.writers[host].acknowledged if write[1] <= last_zxid]
    site.run("systemctl start zooid", survivor)
    site.wait_for_writes([survivor])


@pytest.mark.full
@pytest.mark.parametrize("network", NETWORKS)
def test_the_backup_is_lost(start, network):
    site, faults, reporter = start(network, settings={"backup.location": BACKUP, "backup.intervalInSeconds": BACKUP_INTERVAL_S})
    eventually(lambda: json.loads(site.shell("zooid status --json").stdout)["backup"]["state"] == "restorable", "a restorable backup")
    wait_healthy(site, reporter)
    faults.lose_backup(noticed_after_s=BACKUP_LISTING_INTERVALS * BACKUP_INTERVAL_S)
    roles, reports = require_true_reports(reporter, faults)
    assert max(reporter.metrics(host).get("backup_gap_end_timestamp_seconds", 0) for host in site.members) > 0
    stop_what_may_stop(site, faults, reporter, roles, reports)
