"""Seeds are reproducible, and together reach every action and deployment."""

import dataclasses
import itertools

from .plan import EXTRAS, JOINS, MAX_VOTERS, MIN_VOTERS, RECOVERIES, VARIANTS, Plan, Profile, profile_of, rounds_of


def plan(seed, has_release=True):
    return Plan(profile_of(seed), list(itertools.islice(rounds_of(seed, has_release), 40)))


def names(plans):
    return {(step.action, step.variant) for one in plans for steps in one.rounds for step in steps}


def test_a_seed_and_its_printed_plan_give_the_same_rounds():
    assert Plan.from_json(plan(7).to_json()) == plan(7) != plan(8)


def test_seeds_reach_every_action():
    everything = {(action, variant) for action, variants in (VARIANTS | EXTRAS | RECOVERIES).items() for variant in variants}
    assert names(map(plan, range(20))) == everything
    assert names(plan(seed, has_release=False) for seed in range(20)) == everything - {("release", "")}


def test_seeds_interrupt_every_kind_of_join():
    assert {step.action for seed in range(20) for steps in plan(seed).rounds for step in steps if step.interrupted} == JOINS


def test_seeds_vary_every_property_of_the_deployment():
    for field in dataclasses.fields(Profile):
        values = {getattr(profile_of(seed), field.name) for seed in range(20)}
        assert values == (set(range(MIN_VOTERS, MAX_VOTERS + 1)) if field.name == "voters" else {False, True})
