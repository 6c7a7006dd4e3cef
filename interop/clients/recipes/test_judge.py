"""Feeds the judge scripted histories, with and without violations."""

import random

from harness.expect import same

from .items import Items
from .judge import Judge
from .records import Worker
from .rounds import Gate

STORIES: dict[str, tuple[str, str, int]] = {
    "two hold": ("enter curator 1 alone; enter kazoo 2 alone", "", 1),
    "two hold, and the first comes late": ("enter kazoo 2 alone; leave kazoo; enter curator 1 alone", "", 1),
    "one after the other": ("enter curator 1 alone; leave curator; enter kazoo 2 alone", "", 0),
    "readers share": ("enter curator 1 shared; enter kazoo 2 shared", "", 0),
    "a writer among readers": ("enter curator 1 shared; enter kazoo 2 alone", "", 1),
    "a third lease of two": ("enter curator 1 2; enter curator-2 2 2; enter kazoo 3 2", "", 1),
    "a third lease when one is gone": ("enter curator 1 2; enter curator-2 2 2; enter kazoo 3 2", "1", 0),
    "a library works on after its session": ("enter curator 1 alone; enter kazoo 2 alone", "1", 0),
    "ours works on after its session": ("enter ours 1 alone; enter kazoo 2 alone", "1", 1),
    "ours was frozen": ("enter ours 1 alone; freeze ours; enter kazoo 2 alone", "1", 0),
    "ours was frozen once": ("freeze ours; enter ours 1 alone; leave ours; enter ours 2 alone; enter kazoo 3 alone", "2", 1),
}
"""What happens, which nodes are gone by then, and how many faults that is."""

QUEUES: dict[str, tuple[str, bool]] = {
    "one item, one taker": ("put ours; take curator", False),
    "ours doubles an item": ("hurt curator; put ours; take curator; take ours", True),
    "a library doubles one when it is hurt": ("hurt curator; put curator; take ours; take ours", False),
    "one is doubled, and no library was hurt": ("hurt ours; put curator; take ours; take ours", True),
    "a library loses one when it is hurt": ("hurt curator; put ours", False),
    "one is lost, and no library was hurt": ("hurt ours; put ours", True),
}
"""What happens to one item, and whether that is a fault."""


def test_judge_detects_violations() -> None:
    for name, (story, is_fault) in QUEUES.items():
        items = Items("queue")
        for step in story.split("; "):
            word, party = step.split()
            worker = Worker(party)
            if word == "put":
                items.put(worker, items.item(worker).split()[1])
            elif word == "take":
                items.have(worker, "0")
                items.took(worker, "0")
            else:
                items.hurt(worker)
        items.finish()
        same(bool(items.faults), is_fault, f"a fault in the story {name!r}")
    for name, (story, gone, faults) in STORIES.items():
        judge = Judge(random.Random(1), lambda node: node not in gone.split())
        workers: dict[str, Worker] = {}
        for step in story.split("; "):
            word, party, *rest = step.split()
            worker = workers.setdefault(party, Worker(party))
            judge.workers.add(worker)
            if word == "enter":
                token, mode = rest
                judge.enter(worker, "thing", token, token, mode)
            elif word == "freeze":
                judge.frozen(party)
            else:
                judge.leave(worker)
        same(len(judge.thing("thing").faults), faults, f"faults of the story {name!r}")


def test_barrier_of_a_dead_closer_is_abandoned() -> None:
    gate, closer, waiter = Gate("barrier"), Worker("ours-1"), Worker("ours-2")
    same(gate.gate(closer), "close 1", "the first instruction")
    gate.closed(closer, "1")
    gate.opening(closer, "1")
    same(gate.gate(waiter), "pass 1", "the instruction while the closer lives")
    gate.hurt(closer)
    same(gate.gate(waiter), "pass 2", "the instruction after the closer died before deleting the node")
