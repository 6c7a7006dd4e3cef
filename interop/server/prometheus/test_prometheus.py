"""A Prometheus reads a lone server and an ensemble; checks ask it as dashboards and alerts do."""

import json
import os
import re
import subprocess
import urllib.parse
import urllib.request
from typing import Any

import pytest

from harness.expect import eventually, free_port, note, require, same
from harness.plugin import java_mark
from harness.process import Process
from harness.server import AGAINST_JAVA, INTEROP_OUT, KIND, REPO, ZOOID, Server
from server.operators.ensembles import PROMETHEUS, Kind, metrics_port, role_of, scrape

pytestmark = java_mark(KIND)

HERE = os.path.dirname(os.path.abspath(__file__))
DEPLOY = os.path.join(REPO, "deploy")
OUT = os.path.join(INTEROP_OUT, "prometheus")
BIN = os.path.join(OUT, "root", "usr", "bin")
RULES = os.path.join(DEPLOY, "prometheus", "alerts.yml")

SETTINGS = {**PROMETHEUS, "leader.ackLoggingFrequency": "1",
            "backup.place": "{folder}/backup", "backup.intervalInSeconds": "1"}

WITHOUT_DATA = {"Certificate ends in": "there is no TLS"}
"""Panels that are empty here, and why."""


class Link(Process):
    """Brings the nodes of the lone server into the ensemble."""

    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        os.mkdir(folder)
        self.port = free_port()

    def __repr__(self) -> str:
        return "link"

    def begin(self, kind: Kind) -> None:
        target = ",".join("{}:{}".format(*member.address) for member in kind.ensemble.members)
        self.launch([ZOOID, "link", "run", "--name", "lone", "--from", f"127.0.0.1:{kind.lone.admin_port}", "--to", target,
                     "--map", f"/{role_of(kind.lone)}=/copy", "--acl", "world:anyone:cdrwa", "--listen", f"127.0.0.1:{self.port}"])


class Prometheus(Process):
    """Debian's server with the configuration and the rules of this repository, only quicker."""

    def __init__(self, folder: str, kind: Kind, link: Link) -> None:
        super().__init__(folder)
        self.port = free_port()
        self.config = os.path.join(folder, "prometheus.yml")
        with open(os.path.join(DEPLOY, "prometheus", "prometheus.yml")) as file:
            text = file.read()
        groups = [("lone", [kind.lone]), ("main", kind.ensemble.members)]
        jobs = "".join("\n      - targets: {}\n        labels: {{cluster: {}}}".format(
            json.dumps([f"127.0.0.1:{metrics_port(server)}" for server in servers]), name) for name, servers in groups)
        text, changed = re.subn(r"\n      - targets: .*\n        labels: .*", jobs, text)
        same(changed, 1, "targets in prometheus.yml")
        text = text.replace("alerts.yml", os.path.abspath(RULES))
        if not AGAINST_JAVA:
            text = re.sub(r"\n  # (( *)(- job_name|static_configs|- targets))", r"\n  \1", text).replace("link.example:9142", f"127.0.0.1:{link.port}")
        with open(self.config, "w") as file:
            file.write("global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\n" + text)

    def __repr__(self) -> str:
        return "prometheus"

    def begin(self) -> None:
        self.launch([os.path.join(BIN, "prometheus"), "--config.file=" + self.config,
                     f"--web.listen-address=127.0.0.1:{self.port}", "--log.level=warn",
                     "--storage.tsdb.path=" + os.path.join(self.folder, "tsdb")], cwd=self.folder)

    def get(self, path: str, **query: str) -> Any:
        address = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(address, timeout=30) as reply:
            return json.load(reply)["data"]

    def query(self, text: str) -> list[tuple[dict[str, str], float]]:
        """Labels and value of each series."""
        return [(each["metric"], float(each["value"][1])) for each in self.get("query", query=text)["result"]]

    def reads(self, servers: int) -> bool:
        """Whether there are rates of all, which need some samples each."""
        self.alive()
        try:
            found = self.query('count(count_over_time(up{job="zookeeper"}[1m]) > 3 and up == 1)')
        except OSError:
            return False
        return bool(found) and found[0][1] == servers

    def alerts(self) -> dict[str, str]:
        """Those that fire, or will."""
        return {each["labels"]["alertname"]: each["state"] for each in self.get("alerts")["alerts"]}


class Watched:
    """The servers, and the Prometheus that reads them."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.kind = Kind(KIND, folder, SETTINGS)
        self.link = Link(os.path.join(folder, "link"))
        self.prometheus = Prometheus(folder, self.kind, self.link)

    def begin(self) -> None:
        self.kind.begin()
        for server in (self.kind.lone, self.kind.leader):
            quota(server)
        if not AGAINST_JAVA:
            self.link.begin(self.kind)
        self.prometheus.begin()
        eventually(lambda: self.prometheus.reads(len(self.kind.servers)), "Prometheus has read all servers")


@pytest.fixture(scope="module")
def watched(module_folder):
    watched = Watched(module_folder)
    watched.begin()
    return watched


def quota(server: Server) -> None:
    """Sets limits, and goes beyond a soft one: series of namespaces need them."""
    client = server.client()
    top = "/" + role_of(server)
    client.create("/zookeeper/quota" + top)
    client.create(f"/zookeeper/quota{top}/zookeeper_limits", b"count=100,bytes=10000=;byteHardLimit=-1;countHardLimit=-1")
    client.create(f"/zookeeper/quota{top}/zookeeper_stats", b"count=0,bytes=0")
    client.set(top, b"with a quota")
    client.close()


def promtool(*words: str, **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run([os.path.join(BIN, "promtool"), *words], capture_output=True, text=True, **more)


def test_series_of_public_dashboards_exist(watched: Watched) -> None:
    """Each series that public dashboards and rules ask for has data."""
    with open(os.path.join(HERE, "queried.tsv")) as file:
        wanted = [line.split() for line in file if not line.startswith("#")]

    def lacking() -> list[str]:
        found, quantiles = (
            {labels["__name__"] for labels, _ in watched.prometheus.query(f"count by (__name__) ({selector})")}
            for selector in ('{job="zookeeper"}', '{job="zookeeper", quantile!=""}'))
        return [name for name, *sort in wanted if name not in (quantiles if sort[-1] == "quantiles" else found)]
    # A scrape that times out hides the series of that server until the next one.
    eventually(lambda: not lacking(), lambda: "all series have data, but not " + " ".join(lacking()))
    note(f"{len(wanted)} series")


def test_alert_rules_are_tested_and_documented() -> None:
    """The rules are right, and each has a test that makes it fire, one that does not, and a section of the page."""
    with open(RULES) as file:
        text = file.read()
    names = re.findall(r"- alert: (\w+)", text)
    with open(RULES.replace(".yml", ".test.yml")) as file:
        tests = file.read()
    with open(os.path.join(REPO, "docs/reference/alerts.md")) as file:
        sections = re.findall(r"^### (\w+)", file.read(), re.M)
    same(sorted(sections), sorted(names), "sections of docs/reference/alerts.md")
    for name in names:
        require(f"runbook_url: docs/reference/alerts.md#{name.lower()}\n" in text, name + " has no link")
        require(f"{{alertname: {name}, eval_time: " in tests, name + " has no test without an alert")
        require(re.search(rf"- alertname: {name}\n.*\n +exp_alerts:\n +- exp_labels", tests), name + " has no test with an alert")
    for words in (("check", "rules", RULES), ("test", "rules", RULES.replace(".yml", ".test.yml"))):
        done = promtool(*words)
        require(done.returncode == 0, done.stdout + done.stderr)
    note(f"{len(names)} alerts")


def test_promtool_accepts_new_metrics(watched: Watched) -> None:
    """`promtool check metrics` reads all, and blames only names that Apache ZooKeeper chose."""
    with open(os.path.join(REPO, "docs/reference/metrics.md")) as file:
        new = re.findall(r"^\| `(\w+)` \|", file.read().split("## New metrics")[1].split("\n## ")[0], re.M)
    require(new, "docs/reference/metrics.md lists no new metric")
    blamed = set()
    for server in watched.kind.servers:
        done = promtool("check", "metrics", input=scrape(server))
        require(done.returncode in (0, 3), f"{server!r}: {done.stderr}")
        blamed.update(done.stderr.splitlines())
    wrong = [line for line in blamed if line.split()[0] in new]
    require(not wrong, "; ".join(sorted(wrong)))
    note(f"{len(new)} new ones")


def test_dashboard_panels_have_data(watched: Watched) -> None:
    """Each query of each panel has data."""
    with open(os.path.join(DEPLOY, "grafana", "ensemble.json")) as file:
        panels = json.load(file)["panels"]
    queries = []
    for panel in panels:
        for target in panel.get("targets", ()):
            text = target["expr"].replace("$__rate_interval", "10s").replace('"$job"', '"zookeeper"')
            queries.append((panel, re.sub(r"\$\w+", ".*", text)))
    session = watched.kind.sessions[watched.kind.lone]

    def empty() -> list[str]:
        # The panels of hot paths and clients need recent requests.
        session.get("/" + role_of(watched.kind.lone))
        return [f"{panel['title']}: {text}" for panel, text in queries
                if not watched.prometheus.query(text) and panel["title"] not in WITHOUT_DATA
                and not (AGAINST_JAVA and "Zooid only" in panel.get("description", ""))]
    eventually(lambda: not empty(), lambda: "all panels have data, but not " + "; ".join(empty()))
    note(f"{len(queries)} queries")


def test_alerts_follow_the_loss_of_a_member(watched: Watched) -> None:
    """None for servers that are well, whatever the time; the right ones when a member has gone. This one comes last."""
    prometheus = watched.prometheus
    groups = prometheus.get("rules")["groups"]
    wrong = {rule["name"]: rule["lastError"] for group in groups for rule in group["rules"] if rule["health"] == "err"}
    same(wrong, {}, "rules with errors")
    firing = [rule["name"] for group in groups for rule in group["rules"] if rule.get("state") == "firing"]
    same(firing, [], "alerts that fire for healthy servers")

    def is_quiet() -> bool:
        # On a busy machine, one late scrape or one slow request makes an alert pending. The means need more samples.
        for server, session in watched.kind.sessions.items():
            session.set("/" + role_of(server), session.get("/" + role_of(server)))
        return not prometheus.alerts()
    eventually(lambda: not prometheus.alerts() or is_quiet(), lambda: f"healthy servers have no alerts: {prometheus.alerts()}")
    watched.kind.follower.kill()
    expected = {"ZooKeeperMemberDown", "ZooKeeperWithoutLeader", "ZooKeeperMemberNotServing"}
    eventually(lambda: expected <= set(prometheus.alerts()), lambda: f"{expected}, there are {prometheus.alerts()}")
    note(" ".join(sorted(prometheus.alerts())))
