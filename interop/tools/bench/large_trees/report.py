"""Collects the samples, and prints them as Markdown tables with the targets."""

import contextlib
import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from harness.expect import describe, note

from ..neighbours import print_row


def number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def print_table(title: str, header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print(f"\n## {title}\n")
    for row in header, ["---"] + ["--:"] * (len(header) - 1), *rows:
        print_row(*row)


class Table:
    """Samples by row and column. Each other column is also shown as a ratio to the first."""

    def __init__(self, title: str, columns: Sequence[str]) -> None:
        self._title, self._columns = title, columns
        self._samples: dict[str, dict[str, list[float]]] = {}

    def add(self, row: str, column: str, value: float) -> None:
        note(f"{column}: {row}: {number(value)}")
        self._samples.setdefault(row, {}).setdefault(column, []).append(value)

    def median(self, row: str, column: str) -> float | None:
        samples = self._samples.get(row, {}).get(column)
        return statistics.median(samples) if samples else None

    def ratio(self, row: str, column: str) -> float | None:
        """The median of a column, divided by that of the first."""
        value, reference = self.median(row, column), self.median(row, self._columns[0])
        return value / reference if value is not None and reference else None

    def print(self) -> None:
        first, *others = self._columns
        header = ["measure", *self._columns, *(f"{column} / {first}" for column in others)]
        print_table(self._title, header, [self._cells(row) for row in self._samples])

    def _cells(self, row: str) -> list[str]:
        def summary(samples: list[float]) -> str:
            spread = f" ({number(min(samples))} to {number(max(samples))})" if len(samples) > 1 else ""
            return number(statistics.median(samples)) + spread if samples else "-"

        summaries = [summary(self._samples[row].get(column, [])) for column in self._columns]
        ratios = [self.ratio(row, column) for column in self._columns[1:]]
        return [row, *summaries, *("-" if ratio is None else f"{ratio:.2f}" for ratio in ratios)]


@dataclass(frozen=True)
class Target:
    measure: str
    value: float | None
    limit: float
    is_minimum: bool = False

    def cells(self) -> list[str]:
        limit = f"at {'least' if self.is_minimum else 'most'} {self.limit:g}"
        if self.value is None:
            return [self.measure, limit, "-", "not measured"]
        is_met = self.value >= self.limit if self.is_minimum else self.value <= self.limit
        return [self.measure, limit, number(self.value), "met" if is_met else "**missed**"]


class Report:
    def __init__(self) -> None:
        self.failures: list[str] = []
        self.targets: list[Target] = []

    @contextlib.contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Records a failure and continues, so that it does not cost the other results of a long run."""
        try:
            yield
        except Exception as error:
            self.failures.append(f"{what}: {describe(error)}")
            note(f"FAILED {self.failures[-1]}")

    @contextlib.contextmanager
    def table(self, title: str, columns: Sequence[str]) -> Iterator[Table]:
        """Prints the table at the end of the block, also after a failure."""
        table = Table(title, columns)
        try:
            yield table
        finally:
            table.print()

    def print_summary(self) -> None:
        print_table("Targets", ["measure", "target", "Zooid", "result"], [target.cells() for target in self.targets])
        if self.failures:
            print("\n## Failures\n", *(f"- {failure}" for failure in self.failures), sep="\n")
