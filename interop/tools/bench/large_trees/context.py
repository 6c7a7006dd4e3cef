"""The options, scratch space and generated trees that the parts of one run share."""

import contextlib
import os
import shutil
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness.expect import note

from .dataset import Dataset, Shape
from .report import Report
from .servers import Build, java_heap_mib

MAX_BACKLOG_NODES = 1_000_000


@dataclass
class Context:
    folder: Path
    builds: Sequence[Build]
    """The build under test comes first."""
    sizes: Sequence[int]
    """Node counts. Only `growth` uses more than the first."""
    rounds: int
    seed: int
    report: Report = field(default_factory=Report)
    _current: tuple[Shape, Dataset] | None = None

    @property
    def nodes(self) -> int:
        return self.sizes[0]

    @property
    def backlog_nodes(self) -> int:
        """The size of a large directory, and the number of empty containers."""
        return min(self.nodes // 10, MAX_BACKLOG_NODES)

    @property
    def zooid_builds(self) -> list[Build]:
        return [build for build in self.builds if build.binary]

    def dataset(self, shape: Shape) -> Dataset:
        """Generates a tree, unless it is the previous one. Only one is on disk at a time."""
        if not self._current or self._current[0] != shape:
            self.delete_dataset()
            start = time.monotonic()
            self._current = shape, (dataset := Dataset.generate(self.folder / "dataset", shape, self.seed))
            note(f"generated {dataset.nodes:,} nodes, {dataset.snapshot_bytes / 1e6:,.0f} MB, in {time.monotonic() - start:.1f} s")
        return self._current[1]

    def delete_dataset(self) -> None:
        self._current = None
        shutil.rmtree(self.folder / "dataset", ignore_errors=True)

    def describe(self, dataset: Dataset) -> str:
        text = f"{dataset.nodes:,} nodes, {dataset.payload_bytes / dataset.nodes:.0f} bytes of path and data per node"
        has_java = any(not build.binary for build in self.builds)
        return text + (f", Java with -Xmx{java_heap_mib(dataset.nodes)}m" if has_java else "")

    def turns(self, builds: Sequence[Build]) -> Iterator[Build]:
        """Yields each build once per round, in alternating order."""
        for number in range(self.rounds):
            yield from reversed(builds) if number % 2 else builds

    @contextlib.contextmanager
    def scratch(self) -> Iterator[Path]:
        folder = self.folder / "scratch"
        folder.mkdir()
        # The previous measurement's files must not delay this one's syncs.
        os.sync()
        try:
            yield folder
        finally:
            shutil.rmtree(folder)
