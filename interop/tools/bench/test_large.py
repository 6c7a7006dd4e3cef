"""The generated tree and the report of the large-tree benchmark."""

from pathlib import Path

from harness.server import Server

from .large_trees.dataset import APP_VALUES, Dataset, Shape
from .large_trees.report import Report, Table, Target
from .large_trees.servers import node_count
from .large_trees.shapes import NodeGenerator

NODES = 30_001


def test_a_server_loads_the_stated_tree(folder):
    dataset = Dataset.generate(Path(folder, "dataset"), Shape(NODES), seed=1)
    server = Server(f"{folder}/server")
    dataset.install(server.data)
    with server:
        # Like Java, the server counts the root twice.
        assert node_count(server) - 1 == dataset.nodes == NODES
        assert abs(int(server.monitor()["zk_approximate_data_size"]) - dataset.payload_bytes) < 100
        assert server.read("/app") == APP_VALUES[-1].encode()
    assert 175 < dataset.payload_bytes / NODES < 200


def test_the_seed_determines_the_tree():
    first, again, other = (list(NodeGenerator(seed, 0).clickhouse(500)) for seed in (1, 1, 2))
    assert first == again != other


def test_a_failed_measurement_meets_no_target(capsys):
    report = Report()
    table = Table("title", ["new", "old"])
    with report.attempt("the old build"):
        table.add("time", "new", 1)
        raise OSError("no space")
    assert len(report.failures) == 1 and "no space" in capsys.readouterr().err
    assert Target("speed", table.ratio("time", "old"), 1.5, is_minimum=True).cells()[-1] == "not measured"
