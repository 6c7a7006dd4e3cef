"""The builds that take turns, and the table of their results."""

import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from harness.expect import require
from harness.server import ZOOID, Server

Figures = dict[str, float]
"""The results of one turn, by row."""


@dataclass(frozen=True)
class Run:
    folder: str
    baseline: str | None
    rounds: int
    scale: float
    """Multiplies all sizes and durations."""
    shapes: Sequence[str]

    def scaled(self, count: int) -> int:
        return max(round(count * self.scale), 10)

    def directory(self) -> tempfile.TemporaryDirectory[str]:
        return tempfile.TemporaryDirectory(dir=self.folder)

    @contextmanager
    def server(self, binary: str) -> Iterator[Server]:
        with self.directory() as folder:
            server = Server(folder, "z", admin=True)
            server.binary = binary
            with server:
                yield server

    def load(self, servers: str, *words: str, seconds: float = 2) -> dict[str, Any]:
        """Runs the load generator of this build."""
        command = ["bench", *words, "--json", "--warm-up", str(seconds * self.scale / 4), "--seconds", str(seconds * self.scale)]
        return dict(json.loads(subprocess.check_output([ZOOID, *command, "--server", servers])))

    def compare(self, title: str, turn: Callable[[str], Figures], peers: Mapping[str, Callable[[], Figures]] | None = None) -> None:
        """Prints the medians of each build and peer. The ratio is that of this build to the baseline."""
        baseline = self.baseline
        turns: dict[str, Callable[[], Figures]] = {"this build": lambda: turn(ZOOID)}
        turns |= {"baseline": lambda: turn(baseline)} if baseline else {}
        turns |= peers or {}
        samples: dict[str, list[Figures]] = {name: [] for name in turns}
        for number in range(self.rounds):
            for name in list(turns)[:: -1 if number % 2 else 1]:
                os.sync()
                samples[name].append(turns[name]())
        print(f"\n| {title} | {' | '.join(turns)} | ratio |\n|---|{'--:|' * (len(turns) + 1)}")
        for row in samples["this build"][0]:
            medians = {name: statistics.median(it[row] for it in found) for name, found in samples.items() if row in found[0]}
            cells = [number_text(medians[name]) if name in medians else "" for name in turns]
            ratio = f"{medians['this build'] / medians['baseline']:.2f}" if medians.get("baseline") else ""
            print(f"| {row} | {' | '.join(cells)} | {ratio} |", flush=True)


def number_text(value: float) -> str:
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


def seconds(*command: str, code: int = 0, stdin: bytes = b"") -> float:
    """The duration of a whole process, which must exit with `code`."""
    start = time.perf_counter()
    done = subprocess.run(command, input=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)
    elapsed = time.perf_counter() - start
    require(done.returncode == code, f"{command} exited with {done.returncode}: {done.stderr.decode()}")
    return elapsed
