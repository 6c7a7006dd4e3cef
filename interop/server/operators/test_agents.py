"""What programs of others read from a server, by the patterns that they look for, on every role. Apache ZooKeeper comes
first, which shows that a pattern is right."""

import json
import os
import re
import subprocess
from collections.abc import Callable

import pytest

from harness.expect import note, require, same
from harness.server import INTEROP_OUT, Server

from .ensembles import HERE, Kinds, command, role_of

pytestmark = pytest.mark.java

TELEGRAF = os.path.join(INTEROP_OUT, "operators", "telegraf")


def matches(pattern: str, text: str) -> re.Match[str]:
    found = re.search(pattern, text, re.M)
    require(found, lambda: f"nothing looks like {pattern} in {text!r}")
    assert found
    return found


def status(server: Server) -> None:
    """zkServer.sh and many scripts: `grep Mode`, then the second word."""
    lines = [line for line in server.word("srvr").splitlines() if "Mode" in line]
    same([line.split()[1] for line in lines], [role_of(server)])


def go(server: Server) -> None:
    """go-zookeeper: the lines of srvr in their order; cons with every field of a session."""
    matches(r"\nLatency min/avg/max: (\d+)/([0-9.]+)/(\d+)\nReceived: (\d+)\nSent: (\d+)\nConnections: (\d+)\n"
            r"Outstanding: (\d+)\nZxid: (0x[0-9a-f]+)\nMode: (\w+)\nNode count: (\d+)\n", server.word("srvr"))
    lines = [line for line in server.word("cons").splitlines() if "sid=" in line]
    require(lines, "no session in cons")
    for line in lines:
        matches(r"^ /127\.0\.0\.1:\d+\[\d+\]\(queued=\d+,recved=\d+,sent=\d+,sid=0x[0-9a-f]+,lop=\w+,est=\d+,to=\d+,"
                r"lcxid=0x[0-9a-f]+,lzxid=0x[0-9a-f]+,lresp=\d+,llat=\d+,minlat=\d+,avglat=\d+,maxlat=\d+\)$", line)


def exporter(server: Server) -> None:
    """Exporters and collectors: two words a line, of which the second is a number or not wanted."""
    figures = {}
    for line in server.word("mntr").splitlines():
        name, value = re.split(r"[\t ]", line)[:2]
        require(name.startswith("zk_"), line)
        if re.fullmatch(r"-?[0-9.]+(E-?\d+)?", value):
            figures[name] = float(value)
    require(len(figures) > 450, f"{len(figures)} figures")
    matches(r"^zk_version\t\d+\.\d+\.\d+", server.word("mntr"))


def datadog(server: Server) -> None:
    """stat by the order of its lines, each split at its only colon."""
    version, title, *lines = server.word("stat").splitlines()
    matches(r"version: \d+\.\d+\.\d+-", version)
    same(title, "Clients:")
    end = lines.index("")
    for line in lines[:end]:
        matches(r"^ /127\.0\.0\.1:\d+\[\d\]\(queued=\d+,recved=\d+,sent=\d+\)$", line)
    names = [line.split(":")[0] for line in lines[end + 1:]]
    same(names[:7], ["Latency min/avg/max", "Received", "Sent", "Connections", "Outstanding", "Zxid", "Mode"])
    same(names[7], "Node count")
    same(server.word("ruok"), "imok")


def nagios(server: Server) -> None:
    same(server.word("isro"), "rw")
    matches(r"^zookeeper\.version=\d+\.\d+\.\d+", server.word("envi"))


def solr(server: Server) -> None:
    """The page of its admin UI: conf without blanks around the sign, members of an ensemble by their lines."""
    lines = [line for line in server.word("conf").splitlines() if line and not line.startswith("membership:")]
    require(lines and all(re.fullmatch(r"[\w.]+=\S*", line) for line in lines), f"not all are settings: {lines}")
    members = [line for line in lines if line.startswith("server.")]
    same(len(members), 0 if role_of(server) == "standalone" else 3)


def probes(server: Server) -> None:
    """Probes of Kubernetes: roles by mntr, figures cut at a point."""
    told = server.monitor()
    if role_of(server) == "leader":
        same(told["zk_synced_followers"].split(".")[0], "1")
    elif role_of(server) != "standalone":
        require(told["zk_peer_state"] in ("following - broadcast", "observing - broadcast"), told["zk_peer_state"])


def one_piece(server: Server) -> None:
    """kazoo reads once, and at most 8192 bytes. Java's answer is as long as its class path."""
    if server.kind == "j":
        return
    for word in ("ruok", "srvr", "envi", "conf", "stat"):
        with server.connect() as to:
            to.sendall(word.encode())
            require(to.recv(8192), f"no reply to {word}")
            same(to.recv(8192), b"", f"the rest of {word}")


PARSERS = {"zkServer.sh": status, "go-zookeeper": go, "exporters": exporter, "Datadog": datadog, "Nagios": nagios, "Solr": solr,
           "probes": probes, "kazoo": one_piece}


@pytest.mark.parametrize("parser", PARSERS)
def test_output_is_parsed_by(kinds: Kinds, parser: str) -> None:
    for _, java, tested in kinds.pairs():
        for server in (java, tested):
            try:
                PARSERS[parser](server)
            except (ValueError, IndexError, KeyError) as error:
                raise AssertionError(f"{server!r}: {error!r}") from error


@pytest.mark.full
def test_telegraf_field_types(kinds: Kinds) -> None:
    """Each field keeps its type: a database refuses an integer where there was a text, and Telegraf takes 0.0 for a text."""
    equal = 0
    for role, *pair in kinds.pairs():
        java, tested = (read_by_telegraf(server) for server in pair)
        changed = [name for name in java if type(java[name]) is not type(tested.get(name, java[name]))]
        require(not changed, f"fields of another type on a {role}: {changed}")
        equal += len(set(java) & set(tested))
    note(f"{equal} fields")


def read_by_telegraf(server: Server) -> dict[str, int | str]:
    done = subprocess.run([TELEGRAF, f"127.0.0.1:{server.port}"], capture_output=True, text=True)
    require(done.returncode == 0, done.stderr)
    told = json.loads(done.stdout)
    same(told["tags"], {"server": "127.0.0.1", "port": str(server.port), "state": role_of(server)})
    fields: dict[str, int | str] = told["fields"]
    return fields


def test_metrics_that_agents_read(kinds: Kinds) -> None:
    """Each figure that a known agent reads is there, and an integer where Java has one."""
    with open(os.path.join(HERE, "queried.tsv")) as file:
        wanted = [line.split() for line in file if not line.startswith("#")]
    shown = {"mntr": [figures(servers, Server.monitor) for servers in (kinds.java.servers, kinds.tested.servers)],
             "monitor": [figures(servers, lambda server: command(server, "monitor")) for servers in (
                 kinds.java.servers, kinds.tested.servers)],
             "prometheus": [figures(servers, Server.monitor) for servers in (
                 kinds.scraped.java.servers, kinds.scraped.tested.servers)]}
    wrong = []
    for where, name, _ in wanted:
        java, tested = (of.get(name) for of in shown[where])
        # Java shows one of them only after a thousand proposals.
        if java != tested and java:
            wrong.append(f"{where} {name}: {tested}, Java has {java}")
    require(not wrong, lambda: "; ".join(wrong))
    note(f"{len(wanted)} figures")


def figures(servers: list[Server], ask: Callable[[Server], dict[str, object]]) -> dict[str, str]:
    """Names without labels, and what the values look like, of all roles."""
    return {name.split("{")[0]: "integer" if re.fullmatch(r"-?\d+", str(value)) else "other"
            for server in servers for name, value in ask(server).items()}
