"""No mix of values, deletes, watches and stalled readers takes a member beyond its memory limit."""

import contextlib
import itertools
import random
import re
import socket
from pathlib import Path

import pytest
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, note
from harness.server import Server

from .cgroup import MemoryLimit, own_cgroup
from .test_memory import ALARM, DEFAULTS, MIB, QUOTA_EXCEEDED, cap_memory, metric, require_peak_below_cap

SIZES = [300, 1000, 3000, 7000, 20_000, 200_000]
LARGE = bytes(900_000)


def resident_mib(server):
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{server.child.pid}/status").read_text())[1]) >> 10


class Workload:
    def __init__(self, members, mib, seed):
        self.members, self.mib, self.random = members, mib, random.Random(seed)
        self.client = self.random.choice(members).client(600_000)
        self.client.create("/large", LARGE)
        self.numbers, self.nodes, self.others = itertools.count(), [], []

    def multi(self, op, bodies):
        errors = wire.multi_errors(self.client.call(wire.MULTI, wire.multi((op, body) for body in bodies)))
        assert not errors or QUOTA_EXCEEDED in errors
        return not errors

    def grow(self, size):
        """Writes up to the alarm."""
        while True:
            paths = [f"/{next(self.numbers)}" for _ in range(max(1, 200_000 // (size + 100)))]
            if not self.multi(wire.CREATE, [wire.create(path, bytes(size)) for path in paths]):
                return
            self.nodes += paths

    def delete(self, share=0.75):
        self.random.shuffle(self.nodes)
        kept = int(len(self.nodes) * (1 - share))
        for start in range(kept, len(self.nodes), 1000):
            assert self.multi(wire.DELETE, map(wire.versioned, self.nodes[start : start + 1000]))
        del self.nodes[kept:]
        eventually(lambda: not any(metric(member, ALARM) for member in self.members), "deletes clear the alarm")

    def resize(self):
        for path in self.random.sample(self.nodes, min(len(self.nodes), self.mib)):
            self.multi(wire.SET, [wire.set_data(path, bytes(self.random.randrange(self.random.choice(SIZES))))])

    def connect(self, member):
        self.others.append(member.client(600_000))
        return self.others[-1]

    def watch(self):
        """Adds watches until one is refused, on one connection or within the allowances of many."""
        member, is_spread = self.random.choice(self.members), self.random.random() < 0.5
        with contextlib.suppress(wire.Gone):
            for number in range(2 * self.mib):
                client = self.connect(member) if is_spread or number == 0 else self.others[-1]
                requests = [(wire.EXISTS, wire.buffer(f"/{next(self.numbers):01000}") + b"\1") for _ in range(900)]
                if client.pipeline(requests)[-1].code == QUOTA_EXCEEDED:
                    return

    def stall(self):
        """Requests a third of the memory, and reads none of it."""
        member = self.random.choice(self.members)
        for _ in range(self.mib // 3):
            client = self.connect(member)
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            with contextlib.suppress(wire.Gone):
                for _ in range(4):
                    client.send(wire.GET, wire.reading("/large"))

    def round(self, size):
        steps = {"grow": lambda: self.grow(size), "resize": self.resize, "watch": self.watch, "stall": self.stall}
        order = self.random.sample(list(steps), len(steps))
        for name in order:
            steps[name]()
        tree = metric(self.members[0], "tree_memory_bytes") >> 20
        note(f"{size} B, {' '.join(order)}: tree {tree} MiB, resident {[resident_mib(it) for it in self.members]}")
        while self.others:
            self.others.pop().drop()
        self.delete()


@pytest.mark.root
@pytest.mark.parametrize("mib", [pytest.param(128, marks=pytest.mark.full), pytest.param(1280, marks=pytest.mark.slow)])
def test_the_kernel_never_kills_a_member(mib, folder, seed, rounds):
    with contextlib.ExitStack() as stack:

        def limit(server):
            if parent := own_cgroup():
                group = MemoryLimit(parent, mib * MIB)
                stack.callback(group.remove)
                server.prefix = group.prefix
            else:
                note("this cgroup cannot limit its children, so only the peak is checked")
                cap_memory(server, mib)

        ensemble = stack.enter_context(Ensemble("zzz", folder, DEFAULTS, setup=limit))
        workload = Workload(ensemble.members, mib, seed)
        sizes = itertools.cycle(workload.random.sample(SIZES, len(SIZES)))
        for size in itertools.islice(sizes, rounds or 3):
            workload.round(size)
        for member in ensemble.members:
            require_peak_below_cap(member, mib)
            assert member.read("/large") == LARGE


@pytest.mark.root
@pytest.mark.parametrize(("size", "share"), [(1000, 0.75), pytest.param(0, 1, marks=pytest.mark.full)])
def test_freed_memory_holds_values_of_another_size(size, share, folder):
    server = Server(folder, "z", {"maxSessionTimeout": 600_000})
    cap_memory(server, 128)
    with server:
        workload = Workload([server], 128, 1)
        workload.grow(size)
        workload.delete(share)

        def is_refilled():
            workload.grow(7000)
            return metric(server, "tree_memory_bytes") > 63 * MIB

        eventually(is_refilled, "the tree reaches maxTreeBytes again")
        require_peak_below_cap(server, 128 if size == 0 else 100)


@pytest.mark.root
def test_a_voter_with_less_memory_raises_the_alarm(folder):
    def limit(server):
        cap_memory(server, 96 if server.sid == 1 else 256)

    with Ensemble("zzz", folder, DEFAULTS, setup=limit) as ensemble:
        small, other = ensemble.members[:2]
        Workload([other], 96, 1).grow(20_000)
        require_peak_below_cap(small, 96)
        small.stop()
        eventually(lambda: not metric(other, ALARM), "the others have room")


@pytest.mark.root
def test_a_listing_that_does_not_fit_is_refused(folder):
    server = Server(folder, "z", {"maxSessionTimeout": 600_000})
    cap_memory(server, 128)
    with server:
        workload = Workload([server], 128, 1)
        for parent, count in ("/wide", 50_000), ("/narrow", 2000):
            workload.client.create(parent)
            for start in range(0, count, 500):
                assert workload.multi(wire.CREATE, (wire.create(f"{parent}/{start + n:01000}") for n in range(500)))
        assert len(workload.client.children("/narrow")) == 2000
        with pytest.raises(wire.Refused):
            workload.client.children("/wide")
        eventually(lambda: "does not fit in memory" in server.log(), "the log names the cause")
        require_peak_below_cap(server, 128)


def test_an_empty_server_is_small_with_64_workers_and_huge_pages(folder):
    server = Server(folder, "z")
    server.environment |= {"TOKIO_WORKER_THREADS": "64", "_RJEM_MALLOC_CONF": "narenas:256,thp:always"}
    with server:
        server.client().close()
        note(f"{resident_mib(server)} MiB")
        assert resident_mib(server) < 40
