"""Creates directories in HDFS. Each host has a NameNode and its ZKFC, and the primary is the active NameNode."""

import json
import shutil

import pytest

from systems.daemon import Daemon, expect, http, java, when_available
from systems.scenario import System, expect_keys, run_scenario

pytestmark = [pytest.mark.java, pytest.mark.namespaces]

PORTS = [9870, 9871]
JOURNAL_HTTP_PORT = 8480
SITE = {
    "fs.defaultFS": "hdfs://test",
    "hadoop.tmp.dir": "${user.dir}",
    "dfs.permissions.enabled": "false",
    "dfs.nameservices": "test",
    "dfs.ha.namenodes.test": "0,1",
    "dfs.ha.automatic-failover.enabled": "true",
    # The journal accepts only one writer, so no other fencing is needed.
    "dfs.ha.fencing.methods": "shell(true)",
    "dfs.namenode.shared.edits.dir": "qjournal://127.0.0.1:8485/test",
    "dfs.journalnode.edits.dir": "${user.dir}/edits",
    **{f"dfs.namenode.rpc-address.test.{host}": f"127.0.0.1:{8020 + host}" for host in (0, 1)},
    **{f"dfs.namenode.http-address.test.{host}": f"127.0.0.1:{PORTS[host]}" for host in (0, 1)},
}
LOG4J = """log4j.rootLogger=INFO,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.TTCCLayout
"""


def state(host):
    beans = json.loads(http(PORTS[host], "/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus"))["beans"]
    return beans[0]["State"] if beans else "starting"


class Hdfs(System):
    def __init__(self, folder, ensemble):
        def daemon(main, host=0):
            site = SITE | {"ha.zookeeper.quorum": ensemble.connect_string, "dfs.ha.namenode.id": host, "dfs.ha.zkfc.port": 8018 + host}
            xml = "".join(f'<property name="{name}" value="{value}"/>' for name, value in site.items())
            files = {"hdfs-site.xml": f"<configuration>{xml}</configuration>", "log4j.properties": LOG4J}
            # The HTTP servers need these directories, which the jars lack.
            files |= {f"webapps/{name}/index.html": "" for name in ("hdfs", "journal", "static")}
            return Daemon(f"{folder}/{main}-{host}", java("hadoop", {}, f"org.apache.hadoop.hdfs.{main}"), files)

        daemon("qjournal.server.JournalNode").start()
        namenodes = [daemon("server.namenode.NameNode", host) for host in (0, 1)]
        controllers = [daemon("tools.DFSZKFailoverController", host) for host in (0, 1)]
        controllers[0].run("-formatZK")
        when_available(lambda: http(JOURNAL_HTTP_PORT, "/conf"))
        namenodes[0].run("-format")
        shutil.copytree(f"{namenodes[0].folder}/dfs", f"{namenodes[1].folder}/dfs")
        self.hosts = [[namenode.start(), controller.start()] for namenode, controller in zip(namenodes, controllers)]
        when_available(self.primary)

    def is_primary(self, host):
        return state(host) == "active"

    def write(self, key):
        assert json.loads(http(PORTS[self.primary()], f"/webhdfs/v1/{key}?op=MKDIRS", "PUT"))["boolean"]

    def check(self, keys):
        assert all(daemon.alive() for daemons in self.hosts for daemon in daemons)
        states = [state(host) for host in (0, 1)]
        expect(sorted(states) == ["active", "standby"], f"the NameNodes are {states}")
        listing = json.loads(http(PORTS[states.index("active")], "/webhdfs/v1/?op=LISTSTATUS"))
        expect_keys([int(entry["pathSuffix"]) for entry in listing["FileStatuses"]["FileStatus"]], keys)


def test_namenode_failover(folder):
    run_scenario(folder, Hdfs)
