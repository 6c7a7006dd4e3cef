"""A short seed passes, and each check reports its planted fault.

`ZOOID_RELEASED=BINARY interop/run soak -m slow` swaps in an earlier release."""

import json
import os
import re
from pathlib import Path

import pytest

from harness.expect import DEADLINE_S, eventually, require, same
from harness.process import kill_pid_namespace

from .plan import RECOVERIES, Plan, Profile, Step
from .planted import PLANTED
from .seeds import Run

pytestmark = pytest.mark.root

SHORT_SEED, SHORT_ROUNDS = 511848, 2
"""With TLS, required logins and a read-only zoo.cfg, it hangs and damages disks, replaces a member, and boots a clone."""
CHEAP = "lost refused data counter transfers fencing watches history stream restore status memory descriptors files".split()
"""These faults can share a round, and no check waits for a timeout because of them."""


def planting(folder, checks):
    return Run(folder, "--plan", Plan(Profile(), [[Step("plant", check) for check in checks]]).to_json())


def require_pass(run, rounds):
    code = run.child.wait((2 + rounds) * DEADLINE_S)
    require(code == 0, lambda: "\n".join([*run.lines("violation of "), run.log()]))
    same(len(run.lines("round ")), rounds, "rounds")


def require_violation(run, check):
    same(run.child.wait(3 * DEADLINE_S), 1, f"the exit code after {run.log()}")
    require(any(PLANTED[check][1] in line for line in run.lines(f"violation of {check}: ")), run.log)


@pytest.fixture(scope="module")
def sabotaged(module_folder):
    return planting(os.path.join(module_folder, "sabotaged"), CHEAP)


# Both runs mostly wait, so they overlap.
@pytest.mark.usefixtures("sabotaged")
def test_a_short_seed_passes(folder, pytestconfig, rounds):
    seed, rounds = pytestconfig.getoption("seed"), rounds or SHORT_ROUNDS
    require_pass(Run(folder, "--seed", SHORT_SEED if seed is None else seed, "--rounds", rounds), rounds)


@pytest.mark.parametrize("check", CHEAP)
def test_a_planted_fault_is_reported(sabotaged, check):
    require_violation(sabotaged, check)


@pytest.mark.full
@pytest.mark.parametrize("check", [check for check in PLANTED if check not in CHEAP])
def test_a_slow_planted_fault_is_reported(folder, check):
    require_violation(planting(folder, [check]), check)


def test_each_check_has_a_planted_fault():
    source = Path(__file__).with_name("soak.py").read_text()
    assert set(re.findall(r'self\._(?:check|report)\("([a-z-]+)"', source)) == set(PLANTED)


@pytest.mark.full
def test_the_printed_plan_replays_the_failure(sabotaged, folder):
    require_violation(sabotaged, "lost")
    [plan] = sabotaged.lines("replay this round: interop/run soak one --plan ")
    require_violation(Run(folder, "--plan", plan.strip("'")), "lost")


@pytest.mark.full
@pytest.mark.parametrize("voters, stops", [(3, 0), (5, 1)])
def test_a_hung_disk_lets_another_member_stop_only_if_a_quorum_remains(folder, voters, stops):
    run = Run(folder, "--plan", Plan(Profile(voters), [[Step("stall", "hung", duration_s=6)]]).to_json())
    require_pass(run, 1)
    same(json.loads(run.lines("totals: ")[0])["checked_stops"], stops, "stops")


@pytest.mark.full
@pytest.mark.parametrize("variant", RECOVERIES["recover"])
def test_clones_retired_hosts_and_lost_hosts_stay_out(folder, variant):
    """The second round shows that all checks continue after a recovery."""
    returns = [Step("clone", "old-address", "highest", duration_s=4), Step("replace", "returns", duration_s=4)]
    plan = Plan(Profile(tls=True, read_only_config=True), [[Step("recover", variant)], returns])
    require_pass(Run(folder, "--plan", plan.to_json()), 2)


@pytest.mark.full
def test_a_run_can_be_killed_while_a_disk_is_stalled(folder):
    def has_stalled():
        journal = "".join(file.read_text() for file in Path(folder).glob("*/journal.log"))
        return "step transfer" in journal.partition("stalled disk begins")[2]

    steps = [Step("stall", duration_s=10 * DEADLINE_S), Step("transfer", start_s=3)]
    run = Run(folder, "--plan", Plan(Profile(), [steps]).to_json())
    eventually(lambda: run.alive() and has_stalled(), run.log)
    # This fails if the blocked server does not exit.
    kill_pid_namespace(run.child.pid)


@pytest.mark.parametrize(
    "swap", [pytest.param("java", marks=[pytest.mark.full, pytest.mark.java]), pytest.param("release", marks=pytest.mark.slow)]
)
def test_the_backup_writer_is_swapped(folder, swap):
    steps = [Step(swap, target="writer", duration_s=8), Step("transfer", start_s=4)]
    require_pass(Run(folder, "--plan", Plan(Profile(users=swap != "java"), [steps]).to_json()), 1)
