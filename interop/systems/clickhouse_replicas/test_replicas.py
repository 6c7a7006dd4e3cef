"""Inserts alternate between the replicas of a table. The primary is the replica that assigns merges."""

import sysconfig

import pytest

from harness.server import INTEROP_OUT
from systems.daemon import Daemon, expect, http, when_available
from systems.scenario import System, expect_keys, run_scenario

pytestmark = [pytest.mark.java, pytest.mark.namespaces]

USR = f"{INTEROP_OUT}/clickhouse_replicas/root/usr"
LIB = f"{USR}/lib/{sysconfig.get_config_var('MULTIARCH')}"
ENVIRONMENT = {"LD_LIBRARY_PATH": f"{USR}/lib:{LIB}", "TZDIR": f"{USR}/share/zoneinfo", "TZ": "UTC"}
PORTS = [8123, 8124]
CONFIG = """<yandex>
  <logger><console>1</console><level>information</level></logger>
  <path>./</path> <mark_cache_size>1000000</mark_cache_size>
  <listen_host>127.0.0.1</listen_host> <http_port>{port}</http_port> <tcp_port>1{port}</tcp_port>
  <interserver_http_host>127.0.0.1</interserver_http_host> <interserver_http_port>2{port}</interserver_http_port>
  <profiles><default/></profiles> <quotas><default/></quotas>
  <users><default><password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default></users>
  <zookeeper>{nodes}</zookeeper>
</yandex>"""


def query(host, sql):
    return http(PORTS[host], "/", "POST", sql).split()


class ClickHouse(System):
    def __init__(self, folder, ensemble):
        nodes = "".join(f"<node><host>{one.host}</host><port>{one.port}</port></node>" for one in ensemble.members)
        command = [f"{USR}/sbin/clickhouse-server", "--config-file=config.xml"]
        self.hosts, self.flag = [], "0"
        for host, port in enumerate(PORTS):
            files = {"config.xml": CONFIG.format(port=port, nodes=nodes)}
            self.hosts.append([Daemon(f"{folder}/replica-{host}", command, files, **ENVIRONMENT).start()])
            when_available(lambda: query(host, "SELECT 1"))
            query(host, f"CREATE TABLE events (key UInt64, flag UInt8) ENGINE = ReplicatedMergeTree('/events', '{host}') ORDER BY key")

    def is_primary(self, host):
        return query(host, "SELECT is_leader FROM system.replicas") == ["1"]

    def write(self, key):
        # The block's hash in ZooKeeper deduplicates the insert into the other replica.
        for host in sorted(self.running(), reverse=key % 2):
            query(host, f"INSERT INTO events (key) VALUES ({key})")

    def after_migration(self):
        # Not ADD COLUMN, which hangs in 18.16 after a lost session (ClickHouse pull request 3934).
        query(0, "ALTER TABLE events UPDATE flag = 1 WHERE 1")
        self.flag = "1"

    def check(self, keys):
        for host in (0, 1):
            state = query(host, "SELECT is_readonly, active_replicas FROM system.replicas")
            expect(state == ["0", "2"], f"replica {host}: is_readonly and active_replicas are {state}")
            expect_keys([int(key) for key in query(host, "SELECT key FROM events")], keys)
            expect(query(host, "SELECT max(flag) FROM events") == [self.flag], f"replica {host} has not applied the mutation")


def test_replicated_merge_tree(folder):
    run_scenario(folder, ClickHouse)
