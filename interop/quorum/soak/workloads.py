"""The clients that run throughout a soak. Each keeps its session across members, as a client library does."""

import contextlib
import random
import struct
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from harness import wire
from harness.expect import describe, same

from .deployment import Deployment
from .host import NEW_SESSION
from .ledger import CONNECTION_LOSS, ENTRIES, OK, OPERATION_TIMEOUT, ROOT, Change, Ledger, Node, parse_node

COUNTER, FENCE, LOCK = f"{ROOT}/counter", f"{ROOT}/fence", "/lock"
ACCOUNTS = [f"{ROOT}/account-{number}" for number in range(4)]
MEAN_INTERVAL_S = 1
RECONNECT_INTERVAL_S = 0.2
ADD_WATCH, PERSISTENT_RECURSIVE, NODE_CREATED = 106, 1, 1
BAD_VERSION, SESSION_EXPIRED, SESSION_MOVED, QUOTA_EXCEEDED = -103, -112, -118, -125
SESSION_ERRORS = {CONNECTION_LOSS, OPERATION_TIMEOUT, SESSION_EXPIRED, SESSION_MOVED}


def read(session: wire.Session, path: str, watch: bool = False) -> Node:
    return parse_node(session.call(wire.GET, wire.buffer(path) + bytes([watch])))


@dataclass
class Watch:
    """What one connection's watches have reported."""

    session: wire.Session
    created: list[str] = field(default_factory=list)
    """The entries, from a persistent watch."""
    reads: list[tuple[int, int]] = field(default_factory=list)
    """The counter's mzxid at each read, and the events of a one-time watch since the previous read."""


class Workloads:
    def __init__(self, site: Deployment, ledger: Ledger) -> None:
        self.site, self.ledger = site, ledger
        self.watches: list[Watch] = []
        self.refusals: list[tuple[float, int]] = []
        """The time and the error code of refused requests that are not in the ledger."""
        self.crashes: list[str] = []
        self._running = threading.Event()
        self._busy: list[threading.Lock] = []
        with site.members[0].session(site.login) as session:
            session.create(LOCK)

    def start(self) -> None:
        with self.site.members[0].session(self.site.login) as session:
            nodes = [Change("create", path, "0") for path in (ROOT, ENTRIES, COUNTER, FENCE, *ACCOUNTS)]
            same(self.ledger.write(session, nodes).code, OK, "the first write")
        self._running.set()
        for step in [self.append, self.watch, *[self.increment, self.transfer, self.lock] * 2]:
            self._busy.append(threading.Lock())
            threading.Thread(target=self._run, args=(step, self._busy[-1]), daemon=True).start()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self._running.clear()
        with contextlib.ExitStack() as stack:
            stack.callback(self._running.set)
            for busy in self._busy:
                stack.enter_context(busy)
            yield

    def _run(self, step: Callable[[wire.Session], None], busy: threading.Lock) -> None:
        session, identity = None, NEW_SESSION
        while self._running.wait():
            with busy:
                try:
                    session = session or random.choice(self.site.members).connect(self.site.login, identity)
                    identity = session.id, session.password
                    step(session)
                except (wire.Gone, wire.Refused) as error:
                    if isinstance(error, wire.Refused):
                        self.refusals.append((time.time(), error.code))
                    if session:
                        session.drop()
                    session = None
                except Exception as error:
                    self.crashes.append(f"{step.__name__}: {describe(error)}")
                    return
            # One client reconnects promptly, so that the ledger shows when an outage has ended.
            is_probing = not session and step == self.append
            time.sleep(RECONNECT_INTERVAL_S if is_probing else random.uniform(0, 2 * MEAN_INTERVAL_S))

    def append(self, session: wire.Session) -> None:
        for _ in range(random.randint(1, 3)):
            self.ledger.write(session)

    def increment(self, session: wire.Session) -> None:
        node = read(session, COUNTER)
        # A repetition has a stale version, and must be refused.
        for _ in range(random.choice([1, 1, 1, 2])):
            self.ledger.write(session, [Change("set", COUNTER, str(int(node.data) + 1), node.version)])

    def transfer(self, session: wire.Session) -> None:
        amount, changes = random.randint(1, 100), []
        for path, delta in zip(random.sample(ACCOUNTS, 2), (-amount, amount)):
            node = read(session, path)
            changes.append(Change("set", path, str(int(node.data) + delta), node.version))
        if random.random() < 0.2:
            # The credit fails, so the debit must be rolled back.
            changes[1] = changes[1]._replace(version=2**30)
        self.ledger.write(session, changes)

    def lock(self, session: wire.Session) -> None:
        """Queues for the lock. Its holder writes its fencing token without any condition, and sometimes releases it."""
        queue = sorted(session.call(wire.CHILDREN, wire.reading(LOCK)).names(), key=lambda name: name[-10:])
        prefix = f"{session.id:x}-"
        if not any(name.startswith(prefix) for name in queue):
            session.create(f"{LOCK}/{prefix}", flags=wire.EPHEMERAL_SEQUENTIAL)
        elif queue[0].startswith(prefix):
            self.ledger.write(session, [Change("set", FENCE, str(read(session, f"{LOCK}/{queue[0]}").czxid))])
            if random.random() < 0.5:
                session.call(wire.DELETE, wire.versioned(f"{LOCK}/{queue[0]}"))

    def watch(self, session: wire.Session) -> None:
        if not self.watches or self.watches[-1].session is not session:
            session.call(ADD_WATCH, wire.buffer(ENTRIES) + struct.pack(">i", PERSISTENT_RECURSIVE))
            self.watches.append(Watch(session))
        mzxid = read(session, COUNTER, watch=True).mzxid
        events, session.events = session.events, []
        self.watches[-1].created += [path for kind, _, path in events if kind == NODE_CREATED]
        self.watches[-1].reads.append((mzxid, sum(path == COUNTER for _, _, path in events)))
