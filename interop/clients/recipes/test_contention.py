"""Injects faults while the parties contend, and then asks the judge about each recipe.

`interop/run recipes -m slow` injects random faults until `--rounds` turns are done. THINGS and PARTIES narrow it,
as in `THINGS=mutex,latch PARTIES=kazoo,ours`.
"""

import os
from collections.abc import Callable, Iterator
from functools import partial

import pytest
from harness.expect import note
from harness.server import KIND

from .trial import FAULTS, SHORT, THINGS, Trial

pytestmark = pytest.mark.java

ENSEMBLES = list(dict.fromkeys((KIND * 3, "jjj")))
PARTIES = ["curator", "kazoo", "ours", "python", "script"]
JAVA_FAULTS = ["connections_silent"]
"""In the default run, Apache ZooKeeper only serves as the reference for the parties' behaviour."""
LONG_TURNS = 10_000

Steps = Iterator[tuple[str, Callable[[Trial], str]]]


def fault_steps(faults: list[str]) -> Steps:
    for fault in faults:
        yield fault, FAULTS[fault]
        yield f"turns_after_{fault}", Trial.everybody_gets_turns


def verdict_steps(things: list[str]) -> Steps:
    for thing in things:
        if thing.endswith("queue"):
            yield f"{thing}-drains", partial(Trial.becomes_empty, name=thing)
        if thing.endswith("meeting"):
            yield f"{thing}-leaves_no_node", partial(Trial.leaves_no_node, name=thing)
        yield thing, partial(Trial.verdict, name=thing)


def default_steps(servers: str) -> Steps:
    yield "all_get_turns", Trial.everybody_gets_turns
    yield from fault_steps(list(FAULTS) if servers == "zzz" else JAVA_FAULTS)
    yield from verdict_steps(list(SHORT))


def is_sampled(servers: str, step: str) -> bool:
    """Killed clients must start their JVMs again, and frozen ones also lose their sessions."""
    return servers == KIND * 3 and not step.endswith("clients_killed")


@pytest.mark.parametrize(
    ("servers", "step"),
    [
        pytest.param(servers, step, id=f"{servers}-{name}", marks=[] if is_sampled(servers, name) else [pytest.mark.full])
        for servers in ENSEMBLES
        for name, step in default_steps(servers)
    ],
)
def test_step(request, shared, servers, step):
    trial = shared(servers, lambda folder: Trial(servers, folder, request.getfixturevalue("seed"), list(SHORT), PARTIES))
    # A step that runs alone must not examine an idle trial.
    if not trial.has_turns and step is not Trial.everybody_gets_turns:
        trial.everybody_gets_turns()
    if result := step(trial):
        note(result)


@pytest.mark.slow
@pytest.mark.parametrize("servers", ENSEMBLES)
def test_random_faults(folder, seed, rounds, servers):
    things = os.environ.get("THINGS", ",".join(THINGS)).split(",")
    parties = os.environ.get("PARTIES", ",".join(PARTIES)).split(",")

    def run(steps: Steps) -> None:
        for name, step in steps:
            note(f"{name} {step(trial)}")

    with Trial(servers, folder, seed, things, parties) as trial:
        trial.everybody_gets_turns()
        run(fault_steps(list(FAULTS)))
        while trial.judge.held() < (rounds or LONG_TURNS):
            run(fault_steps([trial.dice.choice(list(FAULTS))]))
        run(verdict_steps(things))
