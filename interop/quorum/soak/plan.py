"""Derives a deployment and its rounds from a seed, within the fault model of docs/reference/durability.md."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace

MIN_VOTERS, MAX_VOTERS = 3, 5
TARGETS = ["leader", "writer", "follower"]
VARIANTS = {
    "kill": [""],
    "stop": [""],
    "freeze": [""],
    "partition": ["isolate", "isolate", "one-peer", "inbound"],
    "stall": ["", "hung"],
    "fill": ["member", "ensemble", "standby"],
    "wipe": ["disk", "files"],
    "damage": ["log-bit", "log-cut", "log-missing", "snapshot-bit", "epoch"],
    "old-image": [""],
    "add": [""],
    "remove": ["", "returns"],
    "replace": ["running", "dead", "returns"],
    "clone": ["new-address", "old-address"],
    "transfer": [""],
    "reload": [""],
    "user": ["password", "password", "remove"],
    "limit": ["rate", "block"],
    "java": [""],
    "release": [""],
}
EXTRAS = {
    "outage": ["503", "403", "hang"],
    "observer": ["kill", "wipe"],
    "render": ["restart", "only"],
    "hurry": [""],
}
"""Each of these joins a round with a probability of `EXTRA_SHARE`, if the deployment allows it."""
EXTRA_SHARE = 0.3
RECOVERIES = {"recover": ["alone", "grown"]}
"""A recovery is a round of its own. The lost hosts return while the survivor is alone, or after it has got a second voter."""
RECOVERY_SHARE = 0.08
JOINS = {"kill", "wipe", "damage", "add", "replace", "clone", "observer"}
OUTAGES = {"kill", "stop", "freeze", "partition", "stall", "fill", "clone"}
DATA_LOSS = {"wipe", "damage", "old-image"}
MEMBERSHIP = {"add", "remove", "replace"}
COMMANDS = {"transfer", "reload", "user", "limit"}
SWAPS = {"java", "release"}


@dataclass(frozen=True)
class Profile:
    """How the ensemble is deployed. All other settings are those of `zooid init`."""

    voters: int = MIN_VOTERS
    tls: bool = False
    users: bool = True
    logins_required: bool = False
    read_only_config: bool = False
    small_volumes: bool = False
    encrypted_backup: bool = False
    named_writer: bool = False
    bucket: bool = False
    observer: bool = False
    memory_limits: bool = False

    @property
    def admits_java(self) -> bool:
        """Java ignores Zooid's users and rewrites zoo.cfg, and 3.9 cannot parse TLS ports in the membership."""
        return not (self.users or self.read_only_config or self.tls)


@dataclass(frozen=True)
class Step:
    action: str
    variant: str = ""
    target: str = "follower"
    """`leader`, `follower`, the backup's `writer` or the `highest` server ID, at the start of the round."""
    start_s: float = 0
    duration_s: float = 0
    choice: int = 0
    """Decides everything else, such as which follower or which log entry."""
    interrupted: bool = False
    """Whether the server that it starts is killed once while it joins."""

    @property
    def name(self) -> str:
        return f"{self.action}:{self.variant}".rstrip(":")

    @property
    def needs_member(self) -> bool:
        """Whether it needs a member that no other step of the round acts on."""
        return self.action not in COMMANDS | {"add", "plant", "outage", "observer", "hurry"} and self.name not in ("fill:standby", "render:only")


@dataclass(frozen=True)
class Plan:
    profile: Profile
    rounds: list[list[Step]]

    def to_json(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"))

    @staticmethod
    def from_json(text: str) -> Plan:
        plan = json.loads(text)
        return Plan(Profile(**plan["profile"]), [[Step(**step) for step in steps] for steps in plan["rounds"]])


def profile_of(seed: int) -> Profile:
    rng = random.Random(f"profile {seed}")
    for_java = rng.random() < 0.25
    return Profile(
        voters=rng.choice([3, 3, 4, 5]),
        tls=rng.random() < 0.5 and not for_java,
        users=not for_java,
        logins_required=rng.random() < 0.5 and not for_java,
        read_only_config=rng.random() < 0.5 and not for_java,
        small_volumes=rng.random() < 0.5,
        encrypted_backup=rng.random() < 0.5,
        named_writer=rng.random() < 0.25,
        bucket=rng.random() < 0.5,
        observer=rng.random() < 0.5 and not for_java,
        memory_limits=rng.random() < 0.5 and not for_java,
    )


def is_supported(steps: list[Step], profile: Profile, voters: int) -> bool:
    """Whether the manual promises that the ensemble survives these steps together, without `zooid recover`."""

    def count(*names: str) -> int:
        return sum(step.action in names or step.name in names for step in steps)

    return not (
        sum(step.needs_member for step in steps) > voters
        or not MIN_VOTERS <= voters + count("add") - count("remove") <= MAX_VOTERS
        or any(count(*group) > 1 for group in [MEMBERSHIP, SWAPS, ["fill"], ["stall:hung"], ["clone"], *([command] for command in COMMANDS)])
        # Two disks can hold the only copies of a write.
        or count(*DATA_LOSS, "replace:dead", "replace:returns", "remove:returns") > 1
        # A partition's rules name addresses, and a copy needs files that do not change.
        or (count("clone:old-address") and count("partition"))
        or (count("clone") and count("render"))
        # The protections against storage faults need this release on all voters.
        or (count(*SWAPS) and count(*DATA_LOSS, *MEMBERSHIP, "fill", "stall:hung"))
        or (count("user", "limit:block") and not profile.users)
        or (count("outage") and not profile.bucket)
        or (count("observer") and not profile.observer)
        # Java takes an outdated zoo.cfg literally, and a host that is being installed has no template yet.
        or (count("render") and (profile.admits_java or count(*MEMBERSHIP, "wipe:disk")))
        # Java must keep its quorum: see `Server.may_keep_uncommitted`.
        or (count("java") and (not profile.admits_java or 1 + count(*OUTAGES) > (voters - 1) // 2))
    )


def with_extras(steps: list[Step], profile: Profile, voters: int, rng: random.Random) -> list[Step]:
    for action, variants in EXTRAS.items():
        step = Step(action, rng.choice(variants), "follower", round(rng.uniform(0, 4), 1), rng.choice([2, 8, 16]), rng.randrange(1000))
        if rng.random() < EXTRA_SHARE and is_supported([*steps, step], profile, voters):
            steps = [*steps, step]
    return [replace(step, interrupted=step.action in JOINS and rng.random() < EXTRA_SHARE) for step in steps]


def rounds_of(seed: int, has_release: bool) -> Iterator[list[Step]]:
    rng, profile = random.Random(f"rounds {seed}"), profile_of(seed)
    extras_rng, voters = random.Random(f"extras {seed}"), profile.voters
    actions = [action for action in VARIANTS if has_release or action != "release"]
    while True:
        if rng.random() < RECOVERY_SHARE:
            yield [Step("recover", rng.choice(RECOVERIES["recover"]), rng.choice(TARGETS), choice=rng.randrange(1000))]
        steps: list[Step] = []
        size = rng.randint(2, 4)
        while len(steps) < size:
            action, target = rng.choice(actions), rng.choice(TARGETS)
            start_s, duration_s = round(rng.uniform(0, 4), 1), rng.choice([0.5, 2, 4, 4, 6, 8, 16])
            step = Step(action, rng.choice(VARIANTS[action]), target, start_s, duration_s, rng.randrange(1000))
            # An election connection is kept only if the higher ID opened it, and nobody dials a clone.
            if action == "clone" and step.choice % 4:
                step = replace(step, target="highest")
            if is_supported([*steps, step], profile, voters):
                steps.append(step)
        steps = with_extras(steps, profile, voters, extras_rng)
        voters += sum((step.action == "add") - (step.action == "remove") for step in steps)
        yield sorted(steps, key=lambda step: step.start_s)
