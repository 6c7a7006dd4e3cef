"""Compares what `zooid status`, the metrics and the logs have reported with what happened."""

import re
from collections.abc import Iterator

from . import backup
from .deployment import Deployment
from .host import Host
from .journal import OUTAGE, Journal, timestamp
from .ledger import OK, Ledger
from .monitor import Sample
from .plan import COMMANDS, Profile, Step

MAX_HANDOVER_AGE_S = 2 * backup.INTERVAL_S + 2
"""One interval before the writer stops, one for the handover, and time for the upload."""
GRACEFUL = {"stop", "add", "remove", "replace:running"}
ALARM_METRICS = {
    "backup_dropped_log_bytes_total",
    "backup_gap_end_timestamp_seconds",
    "capacity_alarm",
    "digest_mismatches_count",
    "policy_fault",
    "unrecoverable_error_count",
    "writes_possibly_lost",
}


def false_health(samples: list[Sample], journal: Journal) -> Iterator[str]:
    for sample in samples:
        for fault in journal.faults:
            if sample.is_healthy and fault.start + fault.evident_after_s <= sample.start and sample.end <= fault.end:
                yield f"Healthy at {timestamp(sample.start)}, {sample.start - fault.start:.1f} s into '{fault.kind}' on {fault.host}"


def false_backup_ages(samples: list[Sample], ledger: Ledger) -> Iterator[str]:
    for sample in samples:
        age = (sample.status.get("backup") or {}).get("restorable_age_seconds")
        if age is None:
            if sample.is_healthy and not sample.status.get("backup"):
                yield f"Healthy at {timestamp(sample.start)}, without a word about the backup"
            continue
        missing = next((write for write in ledger.history if write.code == OK and write.zxid > sample.restorable.zxid), None)
        if missing and (actual := sample.start - missing.answered_at) > age + backup.INTERVAL_S:
            yield f"the backup was {age} s old at {timestamp(sample.start)}, but lacked {missing.zxid:#x} from {actual:.1f} s before"


def slow_handovers(samples: list[Sample], steps: list[Step], profile: Profile) -> Iterator[str]:
    """Applies to rounds in which nothing fails, and at most one member stops or leaves."""
    disturbances = [step.name for step in steps if step.action not in {*COMMANDS, "plant", "hurry"}]
    # Nobody takes over from a named writer while it remains a member.
    if len(disturbances) <= 1 and set(disturbances) <= GRACEFUL - ({"stop"} if profile.named_writer else set()):
        for sample in samples:
            if (age := sample.end - sample.restorable.time) > MAX_HANDOVER_AGE_S:
                yield f"the backup was {age:.1f} s old at {timestamp(sample.end)}, although nothing had failed"


def false_data_states(samples: list[Sample], journal: Journal, profile: Profile) -> Iterator[str]:
    # A named writer continues after log that it has missed or lost, and the others then fill the gap.
    may_have_gap = profile.named_writer and journal.faults
    for sample in samples:
        integrity = sample.status.get("integrity") or {}
        if (sample.status.get("backup") or {}).get("gap_age_seconds") is not None and not may_have_gap:
            yield f"a gap in the backup at {timestamp(sample.start)}: {sample.summary}"
        if integrity.get("groups"):
            yield f"a split brain at {timestamp(sample.start)}: {sample.summary}"
        for member in integrity.get("members", []):
            # A member that only its peers report has no address.
            name = (member["address"] or "").partition(":")[0]
            may_recover = name in journal.may_recover if name else bool(journal.may_recover)
            if member["lost_after"] or member["state"] not in ["intact", *["recovering"] * may_recover]:
                yield f"at {timestamp(sample.start)}: {member}"


def false_alarms(site: Deployment, log_offsets: dict[Host, int]) -> Iterator[str]:
    for host in [*site.members, *site.observers]:
        for name, value in host.metrics().items():
            if value and name.partition("{")[0] in ALARM_METRICS:
                yield f"{host} exports {name} {value}"
    has_cause = site.journal.may_recover | {fault.host for fault in site.journal.full_disks()}
    for host, offset in log_offsets.items():
        for line in host.log(offset).splitlines():
            is_true = host.name in has_cause or ("capacity alarm raised" in line and site.journal.full_disks())
            is_true = is_true or "backup retention" in line and any(fault.kind == OUTAGE for fault in site.journal.faults)
            if "panicked" in line or (re.match(r"\S+Z ERROR ", line) and not is_true):
                yield f"{host} logged: {line}"
