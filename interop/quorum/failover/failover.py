"""Rounds of faults, and a client that writes one node as fast as it gets answers."""

import argparse
import contextlib
import json
import os
import signal
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
import time

from harness import wire
from harness.expect import eventually, require
from harness.server import SESSION_MS, ZOOID
from harness.wire import Session

from . import planned, sync
from .ensembles import production_ensemble

NAMES = {"z": "Zooid", "j": "Java"}
FAULTS = {
    "kill-leader": "kill -9 of the leader",
    "kill-follower": "kill -9 of a follower",
    "pause-leader": "SIGSTOP of the leader",
    "stop-leader": "clean stop (TERM) of the leader",
}
PAUSE_S = 0.002
"""Between two tries to connect: the client shares the cores with the servers."""


@contextlib.contextmanager
def secure(base):
    """Makes clients use TLS, and yields the TLS settings for members. Both kinds use the same certificate."""
    folder = os.path.join(base, "tls")
    subprocess.run([ZOOID, "tls", "init", "--dir", folder, "--member", "localhost,127.0.0.1"], check=True,
                   stdout=subprocess.DEVNULL)
    password = open(os.path.join(folder, "password")).read().strip()
    lines = ["serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "client.portUnification=true",
             "ssl.clientAuth=none", "sslQuorum=true"]
    for ports in ("ssl", "ssl.quorum"):
        for store, file in (("keyStore", "localhost.p12"), ("trustStore", "ca.p12")):
            lines += ["%s.%s.location=%s" % (ports, store, os.path.join(folder, file)),
                      "%s.%s.password=%s" % (ports, store, password)]
    wire.Client.tls = ssl.create_default_context(cafile=os.path.join(folder, "ca.pem"))
    try:
        yield dict(line.split("=", 1) for line in lines)
    finally:
        wire.Client.tls = None


class Client:
    """Writes without a pause, one at a time; when its connection ends it goes to those that are left."""

    def __init__(self, first, others):
        self.targets = [first] + others
        self.acknowledged = []
        self.ending = False
        self.wrong = None
        self.session = Session(first.port, SESSION_MS)
        self.session.send(wire.CREATE, wire.create("/failover"))
        require(self.session.receive().code in (0, -110), "no node to write to")
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        client, turn = self.session, 0
        try:
            while not self.ending:
                try:
                    while not self.ending:
                        client.set("/failover", b"x")
                        self.acknowledged.append(time.monotonic())
                except wire.Gone:
                    client.drop()
                while not self.ending:
                    turn += 1
                    port = self.targets[turn % len(self.targets)].port
                    try:
                        again = Session(port, SESSION_MS, session=(client.id, client.password), timeout_s=20)
                    except wire.Gone:
                        time.sleep(PAUSE_S)
                        continue
                    require(again.id == client.id, "the session is lost")
                    client = again
                    break
        except Exception as error:
            self.wrong = error

    def go_on(self, count):
        """Waits for so many writes more."""
        want = len(self.acknowledged) + count
        eventually(lambda: self.wrong or len(self.acknowledged) >= want, "%d writes" % count)
        if self.wrong:
            raise self.wrong

    def end(self):
        self.ending = True
        self.thread.join(60)
        if self.wrong:
            raise self.wrong


def one_round(ensemble, fault):
    """Milliseconds from the fault to the write that ends the longest gap after it."""
    leader = ensemble.wait_ready()
    followers = ensemble.followers()
    survivors = followers[1:] + ([leader] if fault == "kill-follower" else followers[:1])
    victim = followers[0] if fault == "kill-follower" else leader
    client = Client(survivors[0], survivors[1:])
    client.go_on(30)
    begin = time.monotonic()
    if fault == "pause-leader":
        victim.process.send_signal(signal.SIGSTOP)
    elif fault == "stop-leader":
        victim.process.terminate()
    else:
        victim.process.kill()
    if fault in ("kill-leader", "pause-leader"):
        process, victim.process = victim.process, None
        ensemble.wait_ready()
        victim.process = process
    elif fault == "stop-leader":
        victim.stop()
        ensemble.wait_ready()
    client.go_on(100)
    client.end()
    victim.kill()
    times = [at for at in client.acknowledged if at > begin]
    gaps = [(later - earlier, later) for earlier, later in zip([begin] + times, times)]
    ensemble.start(victim)
    ensemble.wait_ready()
    if fault == "stop-leader":
        return max(gaps)[0] * 1000
    return (max(gaps)[1] - begin) * 1000 if fault != "kill-follower" else max(gaps)[0] * 1000


def rounds_of(kind, faults, rounds, base, settings):
    ensemble = production_ensemble(kind * 3, os.path.join(base, "failover-" + kind), settings)
    found = {}
    try:
        ensemble.begin()
        for fault in faults:
            found[fault] = [one_round(ensemble, fault) for _ in range(rounds)]
            print("# %s, %s: median %.0f ms, worst %.0f ms of %d" % (
                NAMES[kind], FAULTS[fault], statistics.median(found[fault]), max(found[fault]), rounds),
                file=sys.stderr, flush=True)
    finally:
        ensemble.end()
    return found


LOADS = (("set",), ("create",), ("get",), ("mixed", "--writes", "10"))


def throughput(kinds, base, seconds):
    """Requests in a second of an ensemble, the same number of connections on each server."""
    ensemble = production_ensemble(kinds, os.path.join(base, "throughput-" + kinds))
    found = {}
    try:
        ensemble.begin()
        for load in LOADS:
            loads = [subprocess.Popen(
                [ZOOID, "bench", *load, "--server", "127.0.0.1:%d" % member.port, "--connections", "10",
                 "--warm-up", "2", "--seconds", str(seconds), "--json"], stdout=subprocess.PIPE, text=True)
                for member in ensemble.members]
            answers = [json.loads(one.communicate()[0].strip().splitlines()[-1]) for one in loads]
            wrong = sum(answer["errors"] for answer in answers)
            require(wrong == 0, "%d requests failed under %s" % (wrong, load[0]))
            found[load[0]] = sum(answer["rate"] for answer in answers)
            print("# %s, %s: %.0f /s" % (kinds, load[0], found[load[0]]), file=sys.stderr, flush=True)
    finally:
        ensemble.end()
    return found


HEAD = [
    "# Three-member ensembles: Zooid compared with Apache ZooKeeper 3.9.5",
    "",
    "Measured with `interop/run failover`. All servers and clients share one machine. Both implementations use the same",
    "`zoo.cfg` (tickTime=500, initLimit=20, syncLimit=4), with fsync on. Load averages are taken at the end of each section.",
]


def conditions():
    return "%d cores, load average %.1f" % (os.cpu_count(), os.getloadavg()[0])


def fail_over(words, base):
    with secure(base) if words.tls else contextlib.nullcontext({}) as settings:
        settings.update(words.set)
        found = {kind: rounds_of(kind, words.faults, words.rounds, base, settings) for kind in words.kinds}
    if words.samples:
        with open(words.samples, "w") as file:
            json.dump(found, file)
    lines = [
        "## Fail-over over TLS" if words.tls else "## Fail-over",
        "",
        "One client, connected to a surviving server, writes continuously with one request in flight and reconnects immediately.",
        "Each fault is injected %d times (%s). Times are in ms. For a killed or frozen leader, they run from the fault to the"
        % (words.rounds, conditions()),
        "first acknowledged write after the longest gap. For the other faults, they are the longest gap between writes.",
        "",
        "| fault | " + " | ".join("%s median | %s worst" % (NAMES[kind], NAMES[kind]) for kind in words.kinds) + " |",
        "|---|" + "---|" * (2 * len(words.kinds)),
    ]
    for fault in words.faults:
        cells = ["%.0f | %.0f" % (statistics.median(found[kind][fault]), max(found[kind][fault]))
                 for kind in words.kinds]
        lines.append("| %s | %s |" % (FAULTS[fault], " | ".join(cells)))
    return lines


def speeds(words, base):
    found = {observers: {kind: throughput(kind * 3 + "+" + kind * observers, base, words.seconds) for kind in words.kinds}
             for observers in (0, 1)}
    lines = ["## Throughput", "",
             "Requests per second, with 10 connections per server and 16 requests in flight on each (%s)." % conditions(), "",
             "| servers | load | " + " | ".join(NAMES[kind] for kind in words.kinds) + " | ratio |",
             "|---|---|" + "---|" * (len(words.kinds) + 1)]
    for observers, by_kind in found.items():
        for load in LOADS:
            values = [by_kind[kind][load[0]] for kind in words.kinds]
            lines.append("| %s | %s | %s | %.2f |" % (
                "3 voters, 1 observer" if observers else "3 voters", load[0],
                " | ".join("%.0f" % value for value in values), values[0] / values[-1]))
    return lines


MIXED = ("jjj", "zjj", "jjz", "zzj", "jzz")
"""Their last member leads."""


def mixed_speeds(words, base):
    found = {kinds: throughput(kinds, base, words.seconds) for kinds in MIXED}
    lines = ["## Throughput of mixed ensembles", "",
             "Requests per second, with 10 connections per server and 16 requests in flight on each (%s)." % conditions(),
             "Parentheses give the ratio to an all-Java ensemble.", "",
             "| two followers, leader | " + " | ".join(load[0] for load in LOADS) + " |",
             "|---|" + "---|" * len(LOADS)]
    for kinds, rates in found.items():
        cells = ["%.0f (%.2f)" % (rates[load[0]], rates[load[0]] / found["jjj"][load[0]]) for load in LOADS]
        lines.append("| %s | %s |" % (", ".join(NAMES[kind] for kind in kinds), " | ".join(cells)))
    return lines


def planned_steps(words, base):
    found = planned.measure(base, Client, words.move_rounds, words.seed)
    return ["## Planned steps", "",
            "The longest gap between acknowledged writes, in ms, while one member is stopped with SIGTERM and restarted on its data",
            "directory. Each of %d rounds restarts all members in random order (%s). `Java becomes Java` is a rolling restart of"
            % (words.move_rounds, conditions()),
            "Apache ZooKeeper. When the implementation changes, the ensemble is mixed.", ""] + planned.table(found, NAMES)


def sync_times(words, base):
    found = {kind: sync.measure(kind, base, words.transactions, words.sync_rounds) for kind in words.kinds}
    return ["## Follower catch-up time", "",
            "Seconds from process start until the follower serves the leader's latest data, median of %d runs (%s). `sync only`"
            % (words.sync_rounds, conditions()),
            "is measured from the start of its election, which excludes startup and local recovery. The other two members wrote the",
            "transactions and were not restarted. initLimit=600, values of 100 bytes, Java with -Xmx2g. The sync type comes from",
            "the leader's log.", ""] + sync.table(found, NAMES, words.transactions)


PARTS = {"failover": fail_over, "planned": planned_steps, "throughput": speeds, "mixed": mixed_speeds, "sync": sync_times}


def kept(file):
    """The sections of an older report, by their titles."""
    if not file or not os.path.exists(file):
        return {}
    found, title = {}, None
    for line in open(file).read().splitlines():
        if line.startswith("## "):
            title = line
            found[title] = []
        if title:
            found[title].append(line)
    return found


def main() -> None:
    words = argparse.ArgumentParser(prog="interop/run failover")
    for part in PARTS:
        words.add_argument("--" + part, action="store_true", help="run only this part and any others that are named")
    words.add_argument("--tls", action="store_true", help="use quorum and client TLS for the fail-over measurement")
    words.add_argument("--rounds", type=int, default=30, help="how many times to inject each fault")
    words.add_argument("--set", action="append", default=[], type=lambda text: text.split("=", 1), metavar="KEY=VALUE",
                       help="override a setting in the fail-over measurement")
    words.add_argument("--samples", metavar="FILE", help="also write each fail-over time to this file, as JSON")
    words.add_argument("--kinds", default="zj")
    words.add_argument("--faults", type=lambda text: text.split(","), default=list(FAULTS))
    words.add_argument("--move-rounds", type=int, default=5)
    words.add_argument("--seed", type=int, default=1, help="seed for the order of planned steps")
    words.add_argument("--seconds", type=int, default=5, help="duration of each workload")
    words.add_argument("--transactions", type=int, default=1_000_000, help="how far the follower is behind")
    words.add_argument("--sync-rounds", type=int, default=3)
    words.add_argument("--out", help="also write the report to this file, keeping sections that are not measured")
    words = words.parse_args()
    chosen = [part for part in PARTS if getattr(words, part)] or list(PARTS)
    sections = kept(words.out)
    for part in chosen:
        with tempfile.TemporaryDirectory(prefix="zooid-failover-") as base:
            lines = PARTS[part](words, base)
        print("\n".join(lines) + "\n", flush=True)
        sections[lines[0]] = lines
        if words.out:
            with open(words.out, "w") as file:
                for lines in [HEAD] + list(sections.values()):
                    file.write("\n".join(lines).rstrip() + "\n" + ("" if lines is list(sections.values())[-1] else "\n"))


if __name__ == "__main__":
    main()
