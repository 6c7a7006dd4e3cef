"""Measures the throughput of ensembles with an observer or with mixed members."""

import argparse
import json
import subprocess
from collections.abc import Iterator, Sequence

from harness.expect import note, same
from harness.server import ZOOID

from .ensembles import production_ensemble
from .report import section

LOADS = ("set", "create", "get", "mixed --writes 10")


def rates(layout: str, base: str, seconds: int) -> Iterator[float]:
    with production_ensemble(layout, f"{base}/{layout}") as ensemble:
        for load in LOADS:
            note(f"{layout}: {load}")
            command = [ZOOID, *f"bench {load} --connections 10 --warm-up 2 --seconds {seconds} --json --server".split()]
            runs = [subprocess.Popen([*command, member.connect_string], stdout=subprocess.PIPE) for member in ensemble.members]
            results = [json.loads(run.communicate()[0]) for run in runs]
            same(sum(result["errors"] for result in results), 0, f"failed requests of {load}")
            yield sum(result["rate"] for result in results)


def report(title: str, layouts: Sequence[str], base: str, seconds: int) -> str:
    found = {layout: list(rates(layout, base, seconds)) for layout in layouts}
    rows = (
        [layout, *(f"{rate:.0f} ({rate / java:.2f})" for rate, java in zip(own, found.get(layout.replace("z", "j"), own)))]
        for layout, own in found.items()
    )
    text = """Requests per second, with 10 connections per server and 16 requests in flight on each. Parentheses give the ratio to an
        all-Java ensemble, if one was measured. `z` is Zooid and `j` is Java. The last voter leads, and an observer follows the `+`."""
    return section(title, text, ["members", *LOADS], rows)


def uniform(options: argparse.Namespace, base: str) -> str:
    return report("Throughput", [layout.replace("z", kind) for layout in ("zzz", "zzz+z") for kind in options.kinds], base, options.seconds)


def mixed(options: argparse.Namespace, base: str) -> str:
    return report("Throughput of mixed ensembles", ("jjj", "zjj", "jjz", "zzj", "jzz"), base, options.seconds)
