"""Runs the same ClickHouse queries on Apache ZooKeeper and on Zooid, whose extensions change the requests."""

import pytest

from harness import wire
from harness.expect import same
from harness.server import Server

from .test_client import ClickHouse, loopback_only  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.namespaces("--net")]


@pytest.fixture(params=["z", pytest.param("j", marks=pytest.mark.java)])
def server(request, folder):
    with Server(folder, request.param, flags=["-Xmx1g"]) as server:
        yield server


def test_100000_rows(server):
    with ClickHouse(server, [server]) as clickhouse:
        clickhouse.create_map("m")
        # An insert is one multi, which must fit in jute.maxbuffer on both servers.
        for start in range(0, 100_000, 12_500):
            clickhouse(f"INSERT INTO m SELECT number, 'x' FROM numbers({start}, 12500)")
        if server.is_java:
            # On a busy machine, ClickHouse drops the session while a default block of single reads is in flight.
            clickhouse("SET max_block_size = 2000")
        same(clickhouse("SELECT count(), sum(k) FROM m SETTINGS max_threads = 1"), "100000\t4999950000")
        same(clickhouse("SELECT count() FROM m WHERE k IN (SELECT number FROM numbers(80000, 40000))"), "20000")
        same(clickhouse.log().count("Connected to ZooKeeper"), 1, "connections")


def test_long_keys_and_large_values(server):
    """One read has a request of over 1 MiB and a reply of over 64 MiB."""
    with ClickHouse(server, [server], [] if server.is_java else ["use_compression", "use_xid_64"]) as clickhouse:
        clickhouse("CREATE TABLE m (k String, v String) ENGINE = KeeperMap('/m') PRIMARY KEY k")
        for start in range(0, 8000, 100):
            clickhouse(f"INSERT INTO m SELECT leftPad(toString(number), 120), repeat('x', 9000) FROM numbers({start}, 100)")
        same(clickhouse("SELECT sum(length(v)) FROM m SETTINGS max_threads = 1"), "72000000")
        clickhouse("TRUNCATE TABLE m")
        same(clickhouse("SELECT count() FROM m"), "0")


def test_read_only_root(server):
    session = server.client()
    for path in ("/clickhouse", "/maps"):
        session.create(path)
    session.call(wire.SET_ACL, wire.set_acl("/", [(1, "world", "anyone")]))
    with ClickHouse(server, [server]) as clickhouse:
        clickhouse("CREATE TABLE r (k UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/tables/r', 'a') ORDER BY k")
        clickhouse("DROP TABLE r SYNC")


def test_drop_with_a_full_deduplication_window(server):
    """The embedded engine cannot insert into a replicated table, so the test creates the hashes."""
    with ClickHouse(server, [server]) as clickhouse:
        clickhouse("CREATE TABLE r (k UInt64) ENGINE = ReplicatedMergeTree('/tables/r', 'a') ORDER BY k")
        window = int(clickhouse("SELECT value FROM system.merge_tree_settings WHERE name = 'replicated_deduplication_window'"))
        session = server.client()
        for directory in ("blocks", "deduplication_hashes"):
            paths = [f"/tables/r/{directory}/all_{number:030}" for number in range(window + 1)]
            replies = session.pipeline(((wire.CREATE, wire.create(path)) for path in paths), window=500)
            same({reply.code for reply in replies}, {0})
        clickhouse("DROP TABLE r SYNC")
    same(server.client().children("/tables"), [], "the remaining tables")
