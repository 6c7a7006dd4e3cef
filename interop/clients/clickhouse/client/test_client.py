"""Runs ClickHouse's own Keeper client against a Zooid ensemble."""

import contextlib
import http.server
import json
import os
import select
import socket
import subprocess
import tempfile
import threading
import urllib.parse

import pytest

from harness.expect import DEADLINE_S, Failure, eventually, note, require, same
from harness.plugin import on
from harness.server import INTEROP_OUT

pytestmark = [pytest.mark.slow, pytest.mark.namespaces("--net"), on("zzz", against_java=None)]

HERE = os.path.dirname(os.path.abspath(__file__))
PYTHON = os.path.join(INTEROP_OUT, "clickhouse", "venv", "bin", "python")
S3_ENVIRONMENT = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}

CONFIG = """<clickhouse><logger><level>debug</level><log>{directory}/log</log></logger>
<zookeeper>{nodes}{options}</zookeeper>
<keeper_map_path_prefix>/maps</keeper_map_path_prefix>
<background_schedule_pool_size>16</background_schedule_pool_size>
{extra}</clickhouse>"""


@pytest.fixture(scope="module", autouse=True)
def loopback_only():
    """ClickHouse's S3 client must be able to reach nothing but the mock."""
    same([name for _, name in socket.if_nameindex()], ["lo"], "the network interfaces")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class QueryError(Failure):
    """ClickHouse has rejected a query."""


class ClickHouse(contextlib.AbstractContextManager):
    """One ClickHouse process. `options` are the flags to set in its `<zookeeper>` section."""

    def __init__(self, ensemble, servers=None, options=(), extra=""):
        self.directory = tempfile.mkdtemp(dir=ensemble.folder, prefix="clickhouse-")
        nodes = "".join(f"<node><host>127.0.0.1</host><port>{it.port}</port></node>" for it in servers or ensemble.members)
        options = "".join(f"<{name}>true</{name}>" for name in options)
        with open(os.path.join(self.directory, "config.xml"), "w") as file:
            file.write(CONFIG.format(directory=self.directory, nodes=nodes, options=options, extra=extra))
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        self.process = subprocess.Popen([PYTHON, os.path.join(HERE, "engine.py"), self.directory],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment | S3_ENVIRONMENT)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def __call__(self, query):
        print(json.dumps(query), file=self.process.stdin, flush=True)
        require(select.select([self.process.stdout], [], [], DEADLINE_S)[0], f"no answer to {query}")
        answer = json.loads(self.process.stdout.readline())
        if "error" in answer:
            raise QueryError(f"{query[:100]}: {answer['error'][:600]}")
        return answer["rows"]

    def error_of(self, query):
        """Returns the error of a query, or `None` if it succeeds."""
        try:
            self(query)
        except QueryError as error:
            return str(error)

    def create_map(self, name):
        self(f"CREATE TABLE {name} (k UInt64, v String) ENGINE = KeeperMap('/{name}') PRIMARY KEY k")

    def log(self):
        with open(os.path.join(self.directory, "log"), errors="replace") as file:
            return file.read()


class Bucket(http.server.BaseHTTPRequestHandler):
    """An S3 bucket that answers ListObjectsV2, HEAD and GET from `server.objects`."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        url = urllib.parse.urlparse(self.path)
        objects, key = dict(self.server.objects), url.path.removeprefix("/bucket").strip("/")
        if key:
            body = objects[key]
        else:
            query = urllib.parse.parse_qs(url.query)
            after = query.get("start-after", [""])[0]
            listed = "".join(
                f"<Contents><Key>{name}</Key><Size>{len(data)}</Size><ETag>&quot;1&quot;</ETag>"
                "<LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
                for name, data in sorted(objects.items()) if name > after)
            body = f"<ListBucketResult><IsTruncated>false</IsTruncated>{listed}</ListBucketResult>".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def bucket():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Bucket) as server:
        server.objects = {}
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def children(ensemble, path):
    session = ensemble.wait_ready().client()
    session.sync()
    names = session.children(path) if session.exists(path) else []
    session.close()
    return names


def test_keeper_map(ensemble):
    follower = ensemble.followers()[0]
    with ClickHouse(ensemble, [follower]) as first, ClickHouse(ensemble, [ensemble.wait_ready()]) as second:
        for clickhouse in (first, second):
            clickhouse.create_map("m")
        before = int(follower.srvr()["Received"])
        first("INSERT INTO m SELECT number, toString(number) FROM numbers(500)")
        same(first("SELECT count(), sum(toUInt64(v)) FROM m"), "500\t124750")
        requests = int(follower.srvr()["Received"]) - before
        require(requests < 50, f"500 rows took {requests} requests")
        same(second("SELECT v FROM m WHERE k IN (7, 9999)"), "7", "a read that includes a missing key")
        second("DELETE FROM m WHERE k >= 100")
        eventually(lambda: first("SELECT count() FROM m") == "100", "the other process sees the delete")
        require(first.log().count(": enabled") >= 14, "the client did not see the feature flags")
        for clickhouse in (first, second):
            clickhouse("DROP TABLE m SYNC")
    same(children(ensemble, "/maps"), [], "the remaining tables")
    note(f"{requests} requests to write and read 500 rows")


def test_oversized_request(ensemble):
    with ClickHouse(ensemble) as clickhouse:
        clickhouse.create_map("big")
        error = clickhouse.error_of("INSERT INTO big SELECT number, repeat('x', 600000) FROM numbers(2)")
        require("Bad arguments" in (error or ""), f"an unexpected result: {error}")
        eventually(lambda: any("exceeds jute.maxbuffer" in it.log() for it in ensemble.members), "the rejection is logged")
        clickhouse("INSERT INTO big SELECT 1, repeat('x', 600000)")
        same(clickhouse.log().count("Connected to ZooKeeper"), 1, "connections")
        clickhouse("DROP TABLE big SYNC")


def test_transactions(ensemble):
    extra = "<allow_experimental_transactions>1</allow_experimental_transactions>"
    with ClickHouse(ensemble, ensemble.followers(), extra=extra) as clickhouse:
        clickhouse("CREATE TABLE t (k UInt64) ENGINE = MergeTree ORDER BY k")
        for value, end in ((1, "COMMIT"), (2, "ROLLBACK"), (4, "COMMIT")):
            clickhouse("BEGIN TRANSACTION")
            clickhouse(f"INSERT INTO t SELECT {value}")
            clickhouse(end)
        same(clickhouse("SELECT sum(k) FROM t"), "5")


def test_handshakes(ensemble):
    compression, xid64, tracing = "use_compression", "use_xid_64", "pass_opentelemetry_tracing_context"
    choices = [[compression], [xid64], [xid64, compression], [tracing], [tracing, xid64, compression]]
    for number, options in enumerate(choices):
        with ClickHouse(ensemble, ensemble.followers(), options) as clickhouse:
            clickhouse("SET opentelemetry_start_trace_probability = 1")
            clickhouse.create_map("h")
            clickhouse("INSERT INTO h SELECT number, repeat('x', 1000) FROM numbers(300)")
            same(clickhouse("SELECT sum(length(v)) FROM h"), "300000", str(options))
            same(clickhouse("SELECT generateSerialID('handshakes')"), str(number), str(options))
            clickhouse("DROP TABLE h SYNC")
            # After a refused handshake, the client would connect again without compression.
            same(clickhouse.log().count("Connected to ZooKeeper"), 1, f"connections with {options}")


def test_s3_queue_through_a_leader_failure(ensemble):
    with bucket() as s3, ClickHouse(ensemble) as first, ClickHouse(ensemble) as second:
        both = (first, second)
        for clickhouse in both:
            clickhouse.create_map("survivor")
            clickhouse("CREATE TABLE rows (k UInt64) ENGINE = MergeTree ORDER BY k")
            clickhouse(f"""CREATE TABLE queue (k UInt64)
                ENGINE = S3Queue('http://127.0.0.1:{s3.server_port}/bucket/*.csv', NOSIGN, 'CSV')
                SETTINGS mode = 'unordered', keeper_path = '/queue', polling_min_timeout_ms = 200,
                    polling_max_timeout_ms = 500, polling_backoff_ms = 0, processing_threads_num = 1""")
            clickhouse("CREATE MATERIALIZED VIEW view TO rows AS SELECT k FROM queue")

        def consume(start, end):
            s3.objects.update({f"{number:03}.csv": b"%d\n" % number for number in range(start, end)})
            eventually(lambda: len(children(ensemble, "/queue/processed")) == end, f"{end} files are processed")
            rows = [int(row) for clickhouse in both for row in clickhouse("SELECT k FROM rows").split()]
            same(sorted(rows), list(range(end)), "the rows of both processes")

        first("INSERT INTO survivor SELECT 1, 'before'")
        consume(0, 30)
        leader = ensemble.wait_ready()
        leader.kill()
        ensemble.wait_ready()
        eventually(lambda: not second.error_of("INSERT INTO survivor SELECT 2, 'after'"), "the client reconnects")
        consume(30, 60)
        same(second("SELECT v FROM survivor ORDER BY k"), "before\nafter")
        ensemble.start(leader)
        ensemble.wait_ready()
        for clickhouse in both:
            clickhouse("DROP TABLE queue SYNC")
        same(children(ensemble, "/queue"), [], "the nodes of a dropped queue")


def test_shared_definitions_through_a_full_restart(ensemble):
    extra = """<user_defined_zookeeper_path>/functions</user_defined_zookeeper_path>
        <named_collections_storage><type>zookeeper</type><path>/collections</path></named_collections_storage>"""
    # Embedded engines all have the same server UUID, so a second one would fence this one's replicated operations.
    with ClickHouse(ensemble) as alone:
        alone("CREATE TABLE r (k UInt64) ENGINE = ReplicatedMergeTree('/replicated/r', 'first') ORDER BY k")
        same(children(ensemble, "/replicated/r/replicas"), ["first"])
        alone("DROP TABLE r SYNC")
        same(children(ensemble, "/replicated"), [])
    with ClickHouse(ensemble, extra=extra) as first, ClickHouse(ensemble, extra=extra) as second:
        first("CREATE FUNCTION twice AS x -> 2 * x")
        first("CREATE NAMED COLLECTION settings AS a = 1")
        same(first("SELECT generateSerialID('restart')"), "0")
        ensemble.end()
        ensemble.start()
        ensemble.wait_ready()
        same(second("SELECT twice(21), generateSerialID('restart')"), "42\t1")
        same(children(ensemble, "/collections"), ["settings.sql"])
