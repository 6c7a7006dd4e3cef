"""How long a follower takes until it serves: one that was away for a million transactions, and one without data."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import time

from harness.ensemble import sync_kinds
from harness.expect import eventually, require
from harness.server import LOGBACK, ZOOID

from .ensembles import production_ensemble
from .report import NAMES, section

FLAGS = ("-Xmx2g", "-Dlogback.configurationFile=" + LOGBACK)
"""A million znodes need a larger heap, and the log must name the kinds of sync."""
SETTINGS = {"initLimit": 600}
"""On a slow machine, both implementations need more than ten seconds for a million transactions."""

ROOT = "/sync"
CASES = {
    "creates": "{n} creates behind",
    "empty": "empty disk, {n} znodes",
    "sets": "{n} sets behind, with {n} existing znodes",
}
LOAD = ("--size", "100", "--connections", "10", "--warm-up", "0")


def bench(member, *words):
    """One run of the load generator."""
    run = subprocess.run(
        [ZOOID, "bench", *words, *LOAD, "--server", "127.0.0.1:%d" % member.port, "--root", ROOT, "--keep",
         "--json"], stdout=subprocess.PIPE, text=True, check=True)
    wrong = json.loads(run.stdout.strip().splitlines()[-1])["errors"]
    require(wrong == 0, "%d requests failed under %s" % (wrong, words[0]))


def watched_start(ensemble, member):
    """Starts the member; seconds from the start, and from its first word of an election, until it serves."""
    since = member.log_size() if os.path.exists(member.log_file) else 0
    begin, looked = time.monotonic(), None
    ensemble.start(member)
    while True:
        if looked is None and "LOOKING" in member.log(since):
            looked = time.monotonic()
        if member.mode() == "follower":
            end = time.monotonic()
            return end - begin, end - (looked or begin)
        require(end_of_patience(begin), "%r serves: %s" % (member, member.log_tail()))
        time.sleep(0.005)


def end_of_patience(begin):
    return time.monotonic() < begin + 300


def rounds_of(ensemble, away, own, rounds):
    """Of each round: from the start of the process, from its first election, and the kind of sync."""
    leader, found = ensemble.wait_ready(), []
    zxid = leader.zxid()
    for _ in range(rounds):
        shutil.rmtree(away.data)
        shutil.copytree(own, away.data)
        since = leader.log_size()
        took = watched_start(ensemble, away)
        require(away.zxid() >= zxid, "%r serves 0x%x of 0x%x" % (away, away.zxid(), zxid))
        kinds = eventually(lambda: sync_kinds(leader, away, since), "a line about the sync")
        found.append((*took, "+".join(kinds)))
        ensemble.wait_ready()
        away.stop()
    return found


def measure(kind, base, count, rounds):
    """case -> rounds. Two members make the transactions and stay; the third one was away."""
    ensemble = production_ensemble(kind * 3, os.path.join(base, "sync-" + kind), SETTINGS, FLAGS)
    away, writer = ensemble.members[0], ensemble.members[1]
    own = os.path.join(ensemble.folder, "own")
    found = {}

    def case(name):
        found[name] = rounds_of(ensemble, away, own, rounds)
        print("# %s, %s: %s" % (kind, name, ", ".join("%.2f s (%.2f s) %s" % one for one in found[name])),
              file=sys.stderr, flush=True)

    def copy():
        shutil.rmtree(own, ignore_errors=True)
        shutil.copytree(away.data, own)

    try:
        ensemble.begin()
        away.stop()
        copy()
        bench(writer, "fill", "--keys", str(count))
        case("creates")
        away.wipe()
        copy()
        case("empty")
        copy()
        end = writer.zxid() + count
        while writer.zxid() < end:
            bench(writer, "set", "--existing", "--keys", str(count), "--seconds", "2")
        case("sets")
    finally:
        ensemble.end()
    shutil.rmtree(ensemble.folder)
    return found


def report(options: argparse.Namespace, base: str) -> str:
    found = [measure(kind, base, options.transactions, options.sync_rounds) for kind in options.kinds]
    rows = []
    for case, title in CASES.items():
        cells, medians = [], []
        for total, sync_only, types in (zip(*by_case[case]) for by_case in found):
            medians.append(statistics.median(total))
            cells += [f"{medians[-1]:.2f}", f"{statistics.median(sync_only):.2f}", "/".join(sorted(set(types)))]
        rows.append([title.format(n=f"{options.transactions:,}"), *cells, f"{medians[0] / medians[-1]:.2f}"])
    text = f"""Seconds from process start until the follower serves the leader's latest data, median of {options.sync_rounds} runs.
        `sync only` is measured from the start of its election, which excludes startup and local recovery. The other two members wrote
        the transactions and were not restarted. initLimit=600, values of 100 bytes, Java with -Xmx2g."""
    columns = [column for kind in options.kinds for column in (NAMES[kind], "sync only", "sync type")]
    return section("Follower catch-up time", text, ["follower", *columns, "ratio"], rows)
