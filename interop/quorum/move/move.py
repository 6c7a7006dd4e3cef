"""The move itself: one planned step after the other, kills between them, and what must hold behind all."""

import os
import re
import struct
import time

from harness.expect import eventually, require
from quorum.ensemble.checks import CounterWriter, same_trees

from .parties import Keeper, Locks, Watcher, programs

WRITERS = 3
PACE_S = 0.008
"""Between two writes of a client: it shares the cores with the servers."""
MAX_SAID = 1 << 20
"""Bytes at the end of a log in which a step is looked for."""
TIME_OF_DAY = re.compile(r"\d\d:\d\d:\d\d\.\d{3}")


class Step:
    """A member that was replaced or restarted: how long nothing was acknowledged meanwhile, and what was said then."""

    def __init__(self, member, before, role, quiet, client_gap, said):
        self.member, self.before, self.role, self.client_gap = member, before, role, client_gap
        self.gap = quiet[1] - quiet[0]
        self.kind = member.kind
        self.said = said

    def __str__(self):
        return "%s%d to %s, %s: %.2f s (of one client %.2f s)" % (
            self.before, self.member.sid, self.kind, self.role, self.gap, self.client_gap)


class Move:
    def __init__(self, ensemble, dice):
        self.ensemble, self.dice = ensemble, dice
        self.writers = [CounterWriter(ensemble, number, "/mover-%d" % number, PACE_S) for number in range(WRITERS)]
        self.watcher = Watcher(ensemble, 3, "/mover-0")
        self.parties = [Keeper(ensemble, 1), Keeper(ensemble, 2), self.watcher]
        self.programs, self.locks = [], None

    def begin(self):
        for writer in self.writers:
            writer.start()
        self.go_on()
        for party in self.parties:
            party.thread.start()
        self.programs = programs(self.ensemble, self.ensemble.folder)
        for program in self.programs:
            program.answer("ready")
        self.locks = Locks(self.ensemble)

    def through(self, kind, kill=False):
        """All members become of that kind, in a random order; with a kill of any of them on the way."""
        order = list(self.ensemble.voters)
        self.dice.shuffle(order)
        killed = self.dice.choice(order) if kill else None
        steps = []
        for member in order:
            if member is killed:
                self.kill(member, kind)
            else:
                steps.append(self.step(member, kind))
        self.equal_digests()
        return steps

    def equal_digests(self):
        """All members have the same digest of a state that comes behind this moment."""
        running = self.ensemble.running()
        begin = max(member.zxid() for member in running)

        def told():
            lines = [dict(line.split(": ") for line in member.word("hash").splitlines()) for member in running]
            new = [zxid for zxid in lines[0] if int(zxid, 16) > begin and all(zxid in other for other in lines)]
            return new and {zxid: {other[zxid] for other in lines} for zxid in new}
        found = eventually(told, "a digest of all members")
        require(all(len(digests) == 1 for digests in found.values()), "digests differ: %s" % found)

    def step(self, member, kind):
        """A planned step, as an operator does it."""
        before, role = member.kind, member.mode()
        self.mark()
        member.stop()
        member.kind = kind
        self.ensemble.start(member)
        self.go_on()
        quiet = self.quiet()
        client_gap = max(writer.longest_gap_s(self.since) for writer in self.writers)
        return Step(member, before, role, quiet, client_gap, self.said(*quiet))

    def kill(self, member, kind):
        """A member is replaced, and one is killed: itself, or another one before, while or after it is away."""
        victim = self.dice.choice(self.ensemble.voters)
        moment = self.dice.choice(("before", "while", "after"))
        others = [other for other in self.ensemble.voters if other is not member]
        two_away = moment == "while" and victim is not member
        if two_away and (kind != "z" or any(other.may_keep_uncommitted() for other in others)):
            moment = "after"
        if moment == "before":
            victim.kill()
            self.ensemble.start(victim)
            self.go_on()
        if victim is member and moment == "while":
            member.kill()
        else:
            member.stop()
        together = [member]
        if moment == "while" and victim is not member:
            # There is no quorum until one of them is back.
            victim.kill()
            together.append(victim)
        member.kind = kind
        self.dice.shuffle(together)
        self.ensemble.start(*together)
        self.go_on()
        if moment == "after":
            victim.kill()
            self.ensemble.start(victim)
            self.go_on()

    def mark(self):
        self.since = time.monotonic()

    def quiet(self):
        """The longest time since the mark in which nobody's write was acknowledged: its begin and its end."""
        times = sorted([self.since] + [at for writer in self.writers for at in list(writer.times) if at > self.since])
        return max(zip(times, times[1:]), key=lambda pair: pair[1] - pair[0])

    def said(self, begin, end):
        """The lines in the logs of all members from a while before `begin` to `end`, as they came."""
        clock = time.time() - time.monotonic()
        first, last = [time.strftime("%H:%M:%S", time.gmtime(at + clock)) + ("%.3f" % (int((at + clock) * 1000) % 1000 / 1000))[1:]
                       for at in (begin - 0.1, end + 0.02)]
        lines = []
        for member in self.ensemble.members:
            for line in member.log(max(0, member.log_size() - MAX_SAID)).splitlines():
                at = TIME_OF_DAY.search(line[:40])
                if at and first <= at.group() <= last:
                    lines.append((at.group(), "%r %s" % (member, line)))
        return [line for _, line in sorted(lines, key=lambda pair: pair[0])]

    def wrong(self):
        errors = [writer.error for writer in self.writers] + [party.wrong for party in self.parties + self.programs]
        return next(filter(None, errors), None)

    def go_on(self):
        """The ensemble is whole, and all clients go on."""
        if self.ensemble.running():
            self.ensemble.wait_ready()
        before = [writer.value for writer in self.writers]
        eventually(lambda: self.wrong() or all(
            writer.value > seen + 20 for writer, seen in zip(self.writers, before)), "writes go on")
        if self.wrong():
            raise self.wrong()
        if self.locks:
            self.locks.step()
        # One event that is lost, and the watcher waits for ever.
        if self.watcher.thread.is_alive():
            self.watcher_follows()

    def report(self):
        """What the programs did since the last time; each of them goes on."""
        found = {}
        for program in self.programs:
            found[program.name] = program.ask("round", "round")
        return found

    def end(self):
        """Everything that was acknowledged is there, no session was lost, no event was lost or came twice."""
        for writer in self.writers:
            writer.close()
        self.watcher_follows()
        found = [program.ask("end", "ok") for program in self.programs]
        self.locks.end()
        for party in self.writers + self.parties:
            for member in self.ensemble.running():
                party.settle(member)
        same_trees(self.ensemble)
        # Until here they must ping, or their sessions could expire between the reads of two members.
        for party in self.parties:
            party.end()
        count = continuous(self.ensemble)
        writes = sum(writer.value for writer in self.writers) + sum(each["writes"] for each in found)
        events = self.watcher.events + sum(each["events"] for each in found)
        locks = sum(each["locks"] for each in found)
        return "%d acknowledged writes, %d events, %d turns with locks, %d transactions without a hole" % (
            writes, events, locks, count)

    def watcher_follows(self):
        """It sees the version that the node has now, or a later one."""
        version = eventually(self.version, "the version of %s" % self.watcher.watched)
        eventually(lambda: self.watcher.wrong or self.watcher.version >= version, lambda: (
            "the watcher is at %d, the node was at %d" % (self.watcher.version, version)))

    def version(self):
        client = self.ensemble.running()[0].client()
        client.sync()
        version = client.exists(self.watcher.watched)["version"]
        client.close()
        return version

    def close(self):
        for writer in self.writers:
            writer.stopping.set()
        for party in self.parties:
            party.ending.set()
        for program in self.programs:
            program.kill()
        if self.locks:
            self.locks.close()


def logged(member):
    """The zxids in the logs of a member."""
    folder = os.path.join(member.data, "version-2")
    for name in sorted(os.listdir(folder)):
        if not name.startswith("log."):
            continue
        with open(os.path.join(folder, name), "rb") as file:
            file.seek(16)
            while len(head := file.read(12)) == 12:
                length = struct.unpack(">8xi", head)[0]
                body = file.read(length + 1)
                # Space that was taken ahead, or a transaction that is being written.
                if length <= 0 or len(body) <= length or body[length:] != b"B":
                    break
                yield struct.unpack_from(">q", body, 12)[0]


def continuous(ensemble):
    """All logs together have each zxid of each epoch from the first to the last; returns how many."""
    epochs = {}
    for member in ensemble.members:
        for zxid in logged(member):
            epochs.setdefault(zxid >> 32, set()).add(zxid & 0xffffffff)
    for epoch, counters in epochs.items():
        missing = set(range(1, max(counters) + 1)) - counters
        require(not missing, "epoch %d has no transaction %s" % (epoch, sorted(missing)[:5]))
    return sum(map(len, epochs.values()))
