"""Curator, kazoo and ours contend for the same nodes, while servers and parties are hurt; the judge says who was inside."""

import random
import threading
from collections import Counter
from collections.abc import Callable
from typing import Self

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, require
from harness.wire import Session

from .items import Items
from .judge import Hold, Judge
from .parties import Party, Ways
from .rounds import Meeting

NO_NODE = -101
THINGS = {
    "mutex": ("curator", "kazoo", "ours", "script"),
    "latch": ("curator", "kazoo", "ours"),
    "read-write": ("curator", "kazoo", "ours"),
    "semaphore": ("curator", "ours"),
    "kazoo-mutex": ("kazoo", "ours"),
    "kazoo-read-write": ("kazoo", "ours"),
    "kazoo-semaphore": ("kazoo", "ours"),
    "both-curator-mutex": ("curator", "ours", "python", "script"),
    "both-kazoo-mutex": ("kazoo", "ours", "python", "script"),
    "barrier": ("curator", "kazoo", "ours"),
    "meeting": ("curator", "kazoo", "ours"),
    "queue": ("curator", "ours"),
    "kazoo-queue": ("kazoo", "ours"),
    "own-queue": ("ours",),
    "own-barrier": ("ours",),
    "own-meeting": ("ours",),
}
"""Each is a node below /trial, and who shares it. Ours use their default names, or kazoo's if that is the first word."""
SHORT = ("mutex", "latch", "read-write", "semaphore", "both-curator-mutex", "both-kazoo-mutex", "own-queue", "own-barrier",
         "own-meeting")
"""What the default run has. The others take longer, since Curator and kazoo have faults of their own
there that have to be waited out: marks and members of barriers that stay after a lost answer."""
HELD_BY_ONE = "mutex", "latch", "read-write", "kazoo-mutex", "kazoo-read-write", "both-curator-mutex", "both-kazoo-mutex"
OF_EACH_KIND = 2


class Tree:
    """What the ensemble says of a node, behind all that was written before."""

    def __init__(self, ensemble: Ensemble) -> None:
        self.ensemble = ensemble
        self.lock = threading.Lock()
        self.client: Session | None = None

    def call(self, op: int, body: bytes) -> wire.Reply:
        """The answer; asks until a member gives one."""
        def answered() -> wire.Reply | None:
            try:
                if self.client is None:
                    self.client = self.ensemble.running()[0].client(timeout_s=5)
                self.client.send(op, body)
                return self.client.receive()
            except (wire.Gone, IndexError, AttributeError):
                self.client = None
                return None
        with self.lock:
            reply = eventually(answered, "a member answers")
            assert reply
            return reply

    def there(self, path: str) -> bool:
        """By a transaction that changes nothing: it stands in line with all others."""
        reply = self.call(wire.MULTI, wire.multi([(wire.CHECK, wire.versioned(path))]))
        kind = reply.int()
        require(kind == wire.CHECK or (kind, reply.take(1), reply.int()) == (-1, b"\0", NO_NODE), f"an odd answer for {path}")
        return kind == wire.CHECK

    def children(self, path: str) -> list[str]:
        self.call(wire.SYNC, wire.buffer(path))
        reply = self.call(wire.CHILDREN, wire.reading(path))
        return [] if reply.code == NO_NODE else reply.names()

    def make(self, path: str, data: str = "") -> None:
        self.call(wire.CREATE, wire.create(path, data))


class Trial:
    """One ensemble and its parties."""

    def __init__(self, servers: str, folder: str, seed: int, things: list[str], kinds: list[str]) -> None:
        self.dice = random.Random(f"{seed} {servers}")
        self.ensemble = Ensemble(servers, folder)
        self.tree = Tree(self.ensemble)
        self.judge = Judge(random.Random(self.dice.random()), self.tree.there)
        port = self.judge.listen()
        self.things = {name: [kind for kind in THINGS[name] if kind in kinds] for name in things}
        names = [f"{kind}-{number + 1}" for number in range(OF_EACH_KIND) for kind in kinds]
        self.ways = Ways(names, [member.port for member in self.ensemble.members])
        self.parties = [Party(name, self.ensemble.folder, self.ways.servers(name), self.judge, port, things) for name in names]
        self.has_turns = False

    def __enter__(self) -> Self:
        try:
            self.begin()
        except BaseException:
            self.end()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def begin(self) -> None:
        self.ensemble.begin()
        self.tree.make("/trial")
        for name in self.things:
            self.tree.make(f"/trial/{name}", "2" if name == "kazoo-semaphore" else "")
        for party in self.parties:
            party.start()

    def end(self) -> None:
        for party in self.parties:
            party.kill()
        self.ways.end()
        self.judge.end()
        self.ensemble.end()

    def everybody_gets_turns(self, count: int = 1) -> str:
        """From now on, each party of each thing."""
        before = self.judge.turns()

        def missing() -> list[str]:
            now = self.judge.turns()
            return [f"{party} {name}" for name, kinds in self.things.items() for party in self.parties if party.kind in kinds
                    and now[name][party.name] < before[name][party.name] + count]
        for party in self.parties:
            party.alive()
        eventually(lambda: not missing(), lambda: "turns again for " + ", ".join(missing()))
        self.has_turns = True
        return f"{self.judge.held()} turns until now"

    def cut(self, how: str, party: Party) -> None:
        self.judge.hurts(party.name)
        self.ways.do(how, party)

    def one_of_each(self) -> list[Party]:
        number = self.dice.randrange(OF_EACH_KIND) + 1
        return [party for party in self.parties if party.name.endswith(f"-{number}")]

    def holding(self, parties: list[Party], what: Callable[[Party], None]) -> list[Hold]:
        """Does something to each party while it holds something that others want, too."""
        holds = []
        free = [name for name in self.things if name in HELD_BY_ONE]
        # Who knows the fewest things chooses first.
        for party in sorted(parties, key=lambda party: sum(party.kind in self.things[name] for name in free)):
            known = [name for name in free if party.kind in self.things[name]]
            if not known:
                continue
            name = self.dice.choice(known)
            free.remove(name)
            hold = self.judge.catch(name, party.name)
            what(party)
            holds.append(hold)
        return holds

    def taken_over(self, holds: list[Hold]) -> None:
        """Waits until others have had turns where these held."""
        for hold in holds:
            eventually(lambda: hold.thing.passed(hold), lambda: f"somebody else gets {hold.thing.name}, which {hold} held")

    def becomes_empty(self, name: str) -> str:
        """Nothing more is put; what is there finds its takers."""
        items = self.judge.record(name)
        assert isinstance(items, Items)
        with items.lock:
            items.closed = True
        places = [f"/trial/{name}", f"/trial/{name}-taken/items"]
        if name.startswith("kazoo"):
            places = [f"/trial/{name}/entries"]
            # A mark that kazoo has forgotten goes with its session. Ours keep theirs, so that one of them would stay.
            for party in self.parties:
                if party.kind == "kazoo":
                    party.kill()

        def left() -> list[str]:
            return [item for place in places for item in self.tree.children(place)]
        # A put that completes after the queue was seen empty would count as lost.
        eventually(lambda: not items.putting & self.judge.connected(), "no put is in flight")
        eventually(lambda: not left(), lambda: f"{left()} are taken from {name}")
        # Who took the last ones says so a moment later.
        eventually(lambda: len(items.missing()) <= items.excused(),
                   lambda: f"nobody got {len(items.missing())} items, and at most {items.excused()} may be lost by libraries")
        return f"{len(items.items)} items"

    def leaves_no_node(self, name: str) -> str:
        """Curator and kazoo do, now and then. Their nodes have the name of the host as data, and those of ours have none."""
        meeting = self.judge.record(name)
        assert isinstance(meeting, Meeting)
        rounds = [f"/trial/{name}/{number}" for number in range(len(meeting.rounds))]
        nodes = [f"{path}/{member}" for path in rounds for member in self.tree.children(path) if member != "ready"]

        def is_ours(node: str) -> bool:
            reply = self.tree.call(wire.GET, wire.reading(node))
            return reply.code != NO_NODE and not reply.buffer()
        eventually(lambda: not any(map(is_ours, nodes)), lambda: f"{list(filter(is_ours, nodes))} go")
        return f"{len(rounds)} rounds"

    def verdict(self, name: str) -> str:
        """Fails if the judge has seen a violation."""
        record = self.judge.record(name)
        if isinstance(record, Items) and not record.closed:
            self.becomes_empty(name)
        with record.lock:
            record.finish()
            require(not record.faults, lambda: f"{len(record.faults)} times: " + "; ".join(record.faults[:5]))
            kinds: Counter[str] = Counter()
            for party, count in record.turns.items():
                kinds[party.partition("-")[0]] += count
            told = ", ".join(f"{kind} {count}" for kind, count in sorted(kinds.items()))
            return f"{sum(kinds.values())} turns: {told}" + "".join(
                f"; known: {what}, {count} times" for what, count in sorted(record.known.items()))

    # The faults.

    def leader_killed(self) -> str:
        leader = self.ensemble.leader()
        for party in self.parties:
            self.judge.hurts(party.name)
        leader.kill()
        self.everybody_gets_turns()
        leader.start(self.ensemble.members)
        self.ensemble.wait_ready()
        return ""

    def clients_frozen(self) -> str:
        """Longer than their sessions; then they go on as if nothing had happened."""
        parties = self.one_of_each()
        holds = self.holding(parties, Party.freeze)
        self.taken_over(holds)
        for party in parties:
            party.resume()
        for hold in holds:
            eventually(lambda: hold.refused or hold.over, lambda: f"{hold} is refused")
        return f"{sum(hold.refused for hold in holds)} of {len(holds)} still wrote, and were refused"

    def clients_killed(self) -> str:
        parties = self.one_of_each()
        holds = self.holding(parties, Party.kill)
        self.taken_over(holds)
        for party in parties:
            if not party.process:
                party.start()
        return ""

    def scripts_terminated(self) -> str:
        """The signal ends the command at once, while its worker goes on writing."""
        for party in (party for party in self.one_of_each() if party.kind == "script"):
            for name in (name for name, kinds in self.things.items() if party.kind in kinds):
                hold = self.judge.catch(name, party.name)
                party.terminate_holder(name)
                self.taken_over([hold])
        return ""

    def connections_reset(self) -> str:
        for _ in range(2):
            self.everybody_gets_turns()
            for party in self.parties:
                self.cut("reset", party)
        return ""

    def connections_silent(self) -> str:
        """Open, and nothing passes: each holder is cut off, and does not hear that its session is over."""
        parties = self.one_of_each()
        holds = self.holding(parties, lambda party: self.cut("mute", party))
        self.taken_over(holds)
        for party in parties:
            self.ways.do("heal", party)
        for hold in holds:
            eventually(lambda: hold.refused or hold.over, lambda: f"{hold} is refused")
        return f"{sum(hold.refused for hold in holds)} of {len(holds)} still wrote, and were refused"

    def connections_stalled(self) -> str:
        """The same for connections that are there: new ones pass, and no session has to end."""
        parties = self.one_of_each()
        for party in parties:
            self.cut("stall", party)
        return ""


FAULTS: dict[str, Callable[[Trial], str]] = {function.__name__: function for function in (
    Trial.connections_reset, Trial.leader_killed, Trial.clients_frozen, Trial.connections_silent, Trial.clients_killed,
    Trial.connections_stalled, Trial.scripts_terminated)}
