"""The statistics and the Markdown that all parts of the benchmark share."""

import itertools
import os
import statistics
import textwrap
from collections.abc import Iterable, Sequence

NAMES = {"z": "Zooid", "j": "Java"}


def longest_gap(times: Iterable[float]) -> tuple[float, float]:
    """The length and the end of the longest interval between ascending times."""
    return max((later - earlier, later) for earlier, later in itertools.pairwise(times))


def median_and_worst(values: Sequence[float]) -> str:
    return f"{statistics.median(values):.0f} ({max(values):.0f})" if values else "n/a"


def section(title: str, text: str, columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    text += f" Fsync is on. Servers and clients share {os.cpu_count()} cores, with a load average of {os.getloadavg()[0]:.1f}."
    table = "".join(f"| {' | '.join(row)} |\n" for row in (columns, ["---"] * len(columns), *rows))
    return f"## {title}\n\n{textwrap.fill(' '.join(text.split()), 120)}\n\n{table}"
