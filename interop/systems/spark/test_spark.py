"""Runs jobs on a standalone cluster. The primary is the active master, which recovers the applications from ZooKeeper."""

import json

import pytest

from harness.expect import note, same
from harness.server import INTEROP_OUT, QUICK
from systems.daemon import Daemon, expect, http, java, when_available
from systems.scenario import System, run_scenario

pytestmark = [pytest.mark.java, pytest.mark.namespaces]

MASTERS = "spark://127.0.0.1:7077,127.0.0.1:7078"
ENVIRONMENT = {"SPARK_HOME": f"{INTEROP_OUT}/spark", "SPARK_SCALA_VERSION": "2.13", "SPARK_LOCAL_IP": "127.0.0.1"}
APPLICATION = {"spark.master": MASTERS, "spark.cores.max": 1, "spark.ui.enabled": "false", "spark.executor.extraJavaOptions": QUICK}


class Spark(System):
    def __init__(self, folder, ensemble):
        self.folder, self.hosts, self.driver_ports = folder, [], []
        properties = {"spark.deploy.recoveryMode": "ZOOKEEPER", "spark.deploy.zookeeper.url": ensemble.connect_string}
        for host in (0, 1):
            options = ["--host", "127.0.0.1", "--port", 7077 + host, "--webui-port", 8090 + host]
            self.hosts.append([self.start(f"master-{host}", properties, "org.apache.spark.deploy.master.Master", *options)])
        when_available(self.primary)
        options = ["--cores", 2, "--memory", "2g", "--work-dir", f"{folder}/worker"]
        self.start("worker", {}, "org.apache.spark.deploy.worker.Worker", *options, MASTERS)
        self.submit(4000)

    def start(self, name, properties, *arguments):
        command = java("spark", properties, "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", *arguments)
        return Daemon(f"{self.folder}/{name}", command, **ENVIRONMENT).start()

    def submit(self, port):
        self.start(f"driver-{port}", APPLICATION | {"spark.app.name": port}, "Driver", port)
        when_available(lambda: http(port, "/"))
        self.driver_ports.append(port)

    def status(self, host):
        [master] = self.hosts[host]
        # The active master exits by design when its connection to ZooKeeper breaks, so deployments supervise it.
        if master.ended():
            assert "Leadership has been revoked" in master.log().rpartition("Starting Spark master")[2], master.log_tail()
            note(f"{master!r} lost its leadership and exited; restarting it")
            master.kill()
            master.start()
        page = http(8090 + host, "/json/")
        expect(page.startswith("{"), f"{master!r} still serves its HTML start page")
        return json.loads(page)

    def is_primary(self, host):
        return self.status(host)["status"] == "ALIVE"

    def write(self, key):
        same(http(self.driver_ports[key % len(self.driver_ports)], f"/{key}"), f"/{key}", "the job's result")

    def after_migration(self):
        self.submit(4001)

    def check(self, keys):
        status = self.status(self.primary())
        applications = sorted((int(one["name"]), one["state"], one["cores"]) for one in status["activeapps"])
        expect(applications == [(port, "RUNNING", 1) for port in self.driver_ports], f"the applications are {applications}")
        expect(status["aliveworkers"] == 1, f"the workers are {status['workers']}")


def test_master_failover(folder):
    run_scenario(folder, Spark)
