"""Barriers: the judge says who meets where, and hears who goes on too early.

    gate THING              "what now?": `close N` (close the barrier N), `pass N` (wait at it), or `wait`
    closed THING N          it is closed
    opening THING N         said before it is opened
    passed THING N          "I am through"

    meet THING              "what now?": `enter N COUNT` (go to the double barrier N, for COUNT), or `wait`
    coming, entered, going, left THING N       said before and behind each of its two waits
    broke THING N           "I gave up"

Each round has a path of its own. One that is hurt ends when its parties have lost patience."""

from dataclasses import dataclass, field

from .records import Record, Worker

MEMBERS = 3
"""Where all kinds of parties meet. Of ours alone there are two."""


@dataclass(eq=False)
class Gate(Record):
    number: int = 0
    state: str = "open"
    closer: Worker | None = None
    through: set[Worker] = field(default_factory=set)

    def gate(self, worker: Worker) -> str:
        # A closer that asks again has finished or given up.
        self.hurt(worker)
        if self.state == "open" and (worker in self.through or not self.number):
            self.number += 1
            self.state, self.closer = "closing", worker
            self.through = {worker}
            return f"close {self.number}"
        if self.state == "closing" or worker in self.through:
            return "wait"
        return f"pass {self.number}"

    def closed(self, worker: Worker, number: str) -> str:
        if self.current(number):
            self.state = "closed"
        return "ok"

    def opening(self, worker: Worker, number: str) -> str:
        if self.current(number):
            self.state = "open"
            self.turns[worker.party] += 1
        return "ok"

    def passed(self, worker: Worker, number: str) -> str:
        if self.current(number):
            if self.state != "open":
                self.wrong(worker, "passed a closed barrier")
            self.through.add(worker)
            self.turns[worker.party] += 1
        return "ok"

    def current(self, number: str) -> bool:
        return self.number == int(number)

    def hurt(self, worker: Worker) -> None:
        # The closer may never delete the node, even after it has announced the opening.
        if worker is self.closer:
            self.number += 1
            self.state, self.closer = "open", None


@dataclass
class Round:
    members: set[Worker]
    said: dict[str, set[Worker]] = field(default_factory=lambda: {word: set() for word in ("coming", "going")})
    hurt: set[Worker] = field(default_factory=set)


@dataclass(eq=False)
class Meeting(Record):
    rounds: list[Round] = field(default_factory=list)
    waiting: list[Worker] = field(default_factory=list)
    called: dict[Worker, int] = field(default_factory=dict)
    """Who has to go where."""

    @property
    def members(self) -> int:
        return 2 if self.name.startswith("own") else MEMBERS

    def meet(self, worker: Worker) -> str:
        if worker not in self.called:
            if worker not in self.waiting:
                self.waiting.append(worker)
            if len(self.waiting) < self.members:
                return "wait"
            self.called |= dict.fromkeys(self.waiting, len(self.rounds))
            self.rounds.append(Round(set(self.waiting)))
            self.waiting.clear()
        return f"enter {self.called.pop(worker)} {self.members}"

    def coming(self, worker: Worker, number: str) -> str:
        self.rounds[int(number)].said["coming"].add(worker)
        return "ok"

    def entered(self, worker: Worker, number: str) -> str:
        return self.check(worker, number, "coming", "entered before the others came")

    def going(self, worker: Worker, number: str) -> str:
        self.rounds[int(number)].said["going"].add(worker)
        return "ok"

    def left(self, worker: Worker, number: str) -> str:
        self.turns[worker.party] += 1
        return self.check(worker, number, "going", "left before the others wanted to")

    def broke(self, worker: Worker, number: str) -> str:
        self.rounds[int(number)].hurt.add(worker)
        return "ok"

    def check(self, worker: Worker, number: str, word: str, what: str) -> str:
        # Who is dead or gave up does not count any more.
        at = self.rounds[int(number)]
        if at.members - at.said[word] - at.hurt:
            self.wrong(worker, what, excused=worker in at.hurt)
        return "ok"

    def hurt(self, worker: Worker) -> None:
        if worker in self.waiting:
            self.waiting.remove(worker)
        for at in self.rounds[-MEMBERS:]:
            if worker in at.members:
                at.hurt.add(worker)
