"""The benchmark of the interfaces still runs its commands."""

import pytest

from .interface_rows import scripts, serving, subtrees
from .interface_rows.run import Run


@pytest.mark.parametrize("shape", subtrees.SHAPES)
def test_a_shape_has_its_nodes_in_the_order_of_an_export(shape):
    paths = list(subtrees.paths(shape, 500))
    assert len(set(paths)) == 500 and paths == sorted(paths, key=lambda path: path.split("/"))


@pytest.mark.parametrize(
    ("section", "row"), [(subtrees.measure, "`mv -r`"), (scripts.queues, "`queue take"), (serving.clickhouse, "requests per second")]
)
def test_a_section_prints_its_figures(folder, capsys, section, row):
    section(Run(folder, None, rounds=1, scale=0.01, shapes=["deep"]))
    [cells, *_] = [line.split("|") for line in capsys.readouterr().out.splitlines() if line.startswith(f"| {row}")]
    assert float(cells[2].replace(",", "")) > 0
