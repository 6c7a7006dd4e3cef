"""Compares reports with the injected faults. Each check yields the claims that a report violates."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from harness.expect import eventually, require

from .faults import CERTIFICATE, CUT_OFF, FREE_MIB, FROZEN, HUNG, KILLED, NO_SPACE, Faults
from .reports import Report, Reporter, named

MAX_OUTPUTS = 3
"""How many of the wrong reports a failure shows in full."""


@dataclass
class Roles:
    """The members that serve, according to their own replies to `srvr`."""

    modes: dict[str, str]
    epochs: set[int]

    @property
    def leader(self) -> str | None:
        leaders = [host for host, mode in self.modes.items() if mode == "leader"]
        return leaders[0] if len(leaders) == 1 else None


def read_roles(faults: Faults) -> Roles:
    replies = {host: faults.site.srvr(host) for host in faults.site.members if host not in faults.of_kind(KILLED, FROZEN)}
    serving = {host: reply for host, reply in replies.items() if "Mode" in reply}
    return Roles({host: reply["Mode"] for host, reply in serving.items()}, {int(reply["Zxid"], 16) >> 32 for reply in serving.values()})


def false_assurances(report: Report, faults: Faults) -> Iterator[str]:
    """No report may say these, whatever its vantage point, and even during an election."""
    for host, may_stop in report.may_stop.items():
        if may_stop and not faults.has_quorum(host):
            yield f"{host} may stop, although the others cannot commit writes"
    if report.state == "healthy" and faults.exist:
        yield "the ensemble is healthy"
    if report.survives_one_loss and not all(map(faults.has_quorum, faults.site.members)):
        yield "the ensemble survives one loss"
    for host in faults.of_kind(KILLED, FROZEN, CUT_OFF):
        if report.presence.get(host) == "up":
            yield f"{host} is up"
    # No member of these ensembles ever refuses a peer.
    for warning in report.warnings:
        if re.search("refused by|refuses it", warning["text"]) or "member add" in warning["advice"]:
            yield f"{warning['about']} is refused by its peers"


def false_alarms(report: Report, faults: Faults, roles: Roles) -> Iterator[str]:
    """No report may say these while a quorum serves, whatever its vantage point."""
    for host in roles.modes:
        if report.presence.get(host) == "down" and host not in faults.of_kind(*FREE_MIB):
            yield f"{host} is down, although it is in the quorum"
    for warning in report.warnings:
        if re.match(r"(re)?start it\b", warning["advice"]) and (sound := named(warning["about"]) & set(faults.sound)):
            yield f"{sorted(sound)} must be restarted"
    if report.via in faults.of_kind(CUT_OFF):
        yield from (f"{host} is up, without a witness" for host, presence in report.presence.items() if presence == "up")


def omissions(report: Report, faults: Faults, roles: Roles) -> Iterator[str]:
    """A report must be exact if a quorum serves, and the tool reaches one of its sound members."""
    if report.state and report.state != (state := "warning" if faults.exist else "healthy"):
        yield f"the state is {report.state} instead of {state}"
    for host, may_stop in report.may_stop.items():
        # A member cannot vouch for a peer that it does not hear, so it may refuse a stop that depends on that peer.
        unheard = [peer for peer in faults.sound if {report.via, peer} in faults.cut_links]
        if not may_stop and faults.has_quorum(host, *unheard):
            yield f"{host} may not stop, although the others keep a quorum"
    if report.presence or report.tool == "top":
        expected = {host: "up" for host in [*faults.sound, *faults.of_kind(HUNG)] if host in roles.modes}
        expected |= dict.fromkeys(faults.of_kind(KILLED, FROZEN, CUT_OFF), "down")
        for host, presence in expected.items():
            if report.presence.get(host) != presence:
                yield f"{host} is {report.presence.get(host)} instead of {presence}"
    if report.state:
        subjects = " ".join(f"{warning['about']} {warning['text']}" for warning in report.warnings)
        missing = set(faults.members) - named(subjects) | {about for about in faults.other if about not in subjects}
        yield from (f"no warning is about {subject}" for subject in sorted(missing))
    if report.tool == "status" and report.via:
        noted = named(" ".join(f"{note['about']} {note['text']}" for note in report.notes))
        if unexplained := set(faults.sound) - {report.via} - noted:
            yield f"no note says that {sorted(unexplained)} could not be queried"


def false_metrics(reporter: Reporter, faults: Faults, roles: Roles) -> Iterator[str]:
    """Checks the metrics on which the shipped alerts depend."""
    for host in faults.sound:
        metrics = reporter.metrics(host)
        if ("leader_uptime" in metrics) != (host == roles.leader):
            yield f"leader_uptime is {metrics.get('leader_uptime')} on {host}, and the leader is {roles.leader}"
        overdue = {value for name, value in metrics.items() if name.startswith("certificate_renewal_overdue")}
        if overdue != {CERTIFICATE in faults.other}:
            yield f"certificate_renewal_overdue is {sorted(overdue)} on {host}"
        if host == roles.leader:
            # A member with a full disk can still acknowledge proposals, and has an alert of its own.
            least = len(faults.sound) - 1
            if not least <= metrics.get("synced_followers", -1) <= least + len(faults.of_kind(*FREE_MIB)):
                yield f"synced_followers is {metrics.get('synced_followers')} on {host}, which has {least} sound followers"
    for host in set(faults.of_kind(*FREE_MIB)) & set(roles.modes):
        if not any(value for name, value in reporter.metrics(host).items() if re.match(r'capacity_level\{.*"disk"', name)):
            yield f"capacity_level does not show the full disk of {host}"


def require_true_reports(reporter: Reporter, faults: Faults) -> tuple[Roles, list[Report]]:
    """Checks all tools from all vantage points. It repeats that until no role has changed meanwhile, and returns that attempt."""
    faults.wait_until_evident()
    attempts: list[tuple[Roles, list[Report]]] = []

    def is_conclusive() -> bool:
        roles = read_roles(faults)
        leaders, followers = ([host for host in faults.sound if (host == roles.leader) == leads] for leads in (True, False))
        http_hosts = [host for host in faults.site.members if host in [*faults.sound, *faults.of_kind(CUT_OFF), *roles.modes]]
        try:
            reports = reporter.collect([*leaders, *followers[:2], *faults.members], http_hosts)
            metrics = [f"/metrics: {text}" for text in false_metrics(reporter, faults, roles)]
        except ConnectionError:
            # A server exits if it cannot write its log.
            if any(host in roles.modes and not faults.site.srvr(host) for host in faults.of_kind(NO_SPACE)):
                return False
            raise
        is_serving = bool(roles.leader) and set(faults.sound) <= set(roles.modes)
        is_stable = roles == read_roles(faults) and (is_serving or not faults.has_quorum())
        violations, outputs = metrics if is_stable else [], []
        for report in reports:
            found = list(false_assurances(report, faults))
            if is_stable and faults.has_quorum():
                found += false_alarms(report, faults, roles)
                found += omissions(report, faults, roles) if report.via in (None, *faults.sound) else []
            if found:
                violations.append(f"{report}: {'; '.join(found)}")
                outputs.append(f"{report} printed: {report.output}")
        truth = f"false reports about the faults {faults.members}, with the roles {roles.modes}:"
        require(not violations, "\n".join([truth, *violations, *outputs[:MAX_OUTPUTS]]))
        attempts.append((roles, reports))
        return is_stable

    eventually(is_conclusive, lambda: f"the roles settle: {[roles for roles, _ in attempts]}")
    return attempts[-1]
