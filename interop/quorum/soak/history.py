"""Asks history questions through the context in the background, and compares the answers with the ledger."""

import json
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

from .deployment import Deployment
from .invariants import SERVICE_TIMEOUT_S
from .journal import timestamp, within
from .ledger import ENTRIES, OK, Ledger
from .workloads import COUNTER

QUESTION_INTERVAL_S = 1, 4
NEWEST = 5
QUESTIONS = "present", "past", "log"


@dataclass
class Answer:
    question: str
    asked: float
    past_zxid: int
    lines: list[dict[str, Any]]


class Historian:
    """A question may fail during a fault, but its answer must never be wrong."""

    def __init__(self, site: Deployment, ledger: Ledger) -> None:
        self.site, self.ledger = site, ledger
        self.run: Callable[..., subprocess.CompletedProcess[str]] = lambda *words: site.run(*words, "--json", quiet=True)
        self._answers: list[Answer] = []
        threading.Thread(target=self._ask_forever, daemon=True).start()

    def ask(self, question: str) -> bool:
        asked, known = time.time(), self.ledger.values(COUNTER)
        past_zxid = random.choice(known[-1000:])[0] if known and question == "past" else 0
        if question == "log":
            words = ["log", ENTRIES, "-r", "--reverse", "-n", str(NEWEST)]
        else:
            words = ["show", f"{COUNTER}@{hex(past_zxid) if past_zxid else 'latest'}"]
        try:
            done = self.run(*words)
        except subprocess.TimeoutExpired:
            return False
        self.site.journal.note(f"{' '.join(words)}: exit {done.returncode} after {time.time() - asked:.1f} s {done.stderr}")
        if done.returncode == 0:
            self._answers.append(Answer(question, asked, past_zxid, [json.loads(line) for line in done.stdout.splitlines()]))
        return done.returncode == 0

    def violations(self) -> Iterator[str]:
        """The workloads must be paused, and the ledger resolved."""
        for question in ("present", "log"):
            if not within(SERVICE_TIMEOUT_S, partial(self.ask, question)):
                yield f"no member answers the question {question!r} after the round"
        answers, self._answers = self._answers, []
        for answer in answers:
            yield from (f"at {timestamp(answer.asked)}, the answer to {answer.question!r} {fault}" for fault in self._faults(answer))

    def _faults(self, answer: Answer) -> Iterator[str]:
        history = self.ledger.history
        acknowledged = max((write.zxid for write in history if write.code == OK and write.answered_at < answer.asked), default=0)
        zxids = [int(line.get("at") or line["zxid"], 16) for line in answer.lines if "at" in line or "zxid" in line]
        last = max(zxids, default=0)
        if last < (answer.past_zxid or acknowledged):
            yield f"ends at {last:#x}, before the acknowledged write {answer.past_zxid or acknowledged:#x}"
        elif answer.question == "log":
            if zxids != (expected := [write.zxid for write in history if write.zxid <= last][-NEWEST:]):
                yield f"has the transactions {zxids} instead of {expected}"
        elif (found := answer.lines[0]["text"]) != (value := self.ledger.tree_at(answer.past_zxid or last)[COUNTER].data):
            yield f"is {found!r} instead of {value!r}"

    def _ask_forever(self) -> None:
        while True:
            time.sleep(random.uniform(*QUESTION_INTERVAL_S))
            self.ask(random.choice(QUESTIONS))
