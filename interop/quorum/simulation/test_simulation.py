"""The seeds are the same in each run. `cargo xtask sim --for 8h --seed N` tries others."""

from os import getenv

from .simulator import simulate


def test_scenarios_pass_and_detect_each_removed_safeguard():
    simulate("mutations", "--seeds", getenv("GUARD_SEEDS") or 2000)


def test_random_faults(pytestconfig, rounds, sampled):
    """After RUNS ensembles, later seeds follow until FOR seconds or UPTO runs are reached."""
    runs = rounds or (100 if sampled else 2100)
    seed = pytestconfig.getoption("seed")
    simulate(
        *("ensemble", "--runs", getenv("RUNS") or runs, "--for", getenv("FOR") or 0, "--upto", getenv("UPTO") or runs),
        *("--seed", (getenv("SEED") or 1) if seed is None else seed, "--threads", getenv("THREADS") or 2),
    )


def test_membership_model(sampled):
    simulate("model", "--scope", "small" if sampled else "full")


def test_protocol_search(sampled):
    simulate("protocol", "--scope", "small" if sampled else "full")


def test_storage_scenarios(sampled):
    simulate("storage", "--seeds", 1 if sampled else 20)


def test_random_storage_faults(pytestconfig, sampled):
    seed = pytestconfig.getoption("seed")
    simulate("storage", "--hours", 3 if sampled else 200, "--seed", (getenv("SEED") or 1) if seed is None else seed)


def test_an_uninitialised_member_leads_after_an_interrupted_synchronisation():
    simulate("storage", "--hours", 1, "--seed", 880443)


def test_no_loss_is_reported_while_an_empty_member_has_not_heard_from_the_one_with_data():
    simulate("storage", "--hours", 1, "--seed", 96424)


def test_a_member_may_be_paused_while_the_operator_accepts_a_loss():
    simulate("storage", "--hours", 1, "--seed", 20010)


def test_an_observer_hears_the_voters_that_were_upgraded_after_it():
    simulate("storage", "--only", "JavaPeriod/AllVoters", "--seeds", 1, "--seed", 19)


def test_a_snapshot_that_is_purged_during_a_read_causes_no_gap():
    simulate("ensemble", "--runs", 1, "--upto", 1, "--for", 0, "--seed", 31176)


def test_a_java_learner_retries_until_its_java_leader_listens():
    simulate("ensemble", "--runs", 1, "--upto", 1, "--for", 0, "--seed", 41326)


def test_a_java_voter_without_a_leader_is_not_taken_for_the_leader():
    simulate("ensemble", "--runs", 1, "--upto", 1, "--for", 0, "--seed", 20417)


def test_a_new_member_may_crash_before_it_records_its_first_synchronisation():
    simulate("ensemble", "--runs", 1, "--upto", 1, "--for", 0, "--seed", 40531)
