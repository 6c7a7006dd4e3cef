"""`status`, `doctor` and the HTTP port recognise servers of different ensembles, under the default whitelist."""

import json
import re
import subprocess
from contextlib import ExitStack

import pytest

from harness.ensemble import Ensemble
from harness.expect import eventually, same
from harness.plugin import zooid_only
from harness.server import ZOOID, Server

DEFAULT_WHITELIST = {"4lw.commands.whitelist": None}


def run(command, servers, *words):
    addresses = ",".join(server.connect_string for server in servers)
    done = subprocess.run([ZOOID, command, addresses, "--admin-port=0", "--timeout=30s", "--json", *words],
                          capture_output=True, text=True, check=False)
    return done.returncode, json.loads(done.stdout)


def groups(document):
    return sorted(sorted(group) for group in document["integrity"]["groups"])


def until(query, condition):
    """Returns the first result that satisfies `condition`. An election hides a group for a moment."""
    results = []
    eventually(lambda: results.append(query()) or condition(results[-1]), lambda: f"another result than {results[-1]}")
    return results[-1]


@zooid_only
def test_standalone_servers(folder):
    with ExitStack() as stack:
        servers = [stack.enter_context(Server(f"{folder}/{name}", "z", DEFAULT_WHITELIST)) for name in "abc"]
        code, status = run("status", servers)
        same((code, status["summary"]), (1, "Degraded: split brain. The servers form 3 separate ensembles."))
        same(groups(status), sorted([server.connect_string] for server in servers))
        code, diagnosis = run("doctor", servers)
        same((code, [one["about"] for one in diagnosis["checks"][0]["findings"]]), (1, ["split brain"]))


@pytest.mark.parametrize("kinds", ["zzz", pytest.param("jjj", marks=[pytest.mark.java, pytest.mark.full])])
@zooid_only
def test_member_that_lists_only_itself(folder, kinds):
    settings = DEFAULT_WHITELIST | {"standaloneEnabled": "false", "clientPort": None, "clientPortAddress": None}
    ensemble = Ensemble(kinds, folder, settings, admin=kinds == "zzz")
    stray, *others = ensemble.members
    for member in ensemble.members:
        member.client_port_in_line = True
    try:
        ensemble.initialize(*others)
        ensemble.start(*others)
        for member in others:
            member.wait_ready()
        others[0].client().create("/kept", b"1")
        stray.start([stray]).wait_ready()
        stray.client().create("/stray", b"1")

        expected = sorted([[stray.connect_string], sorted(member.connect_string for member in others)])
        for named in (others[:1], ensemble.members):
            code, status = until(lambda: run("status", named), lambda result: groups(result[1]) == expected)
            same((code, status["warnings"][0]["about"]), (1, "split brain"))
            same([one["may_stop"] for one in status["members"]], [False] * 3)
        for member in others if kinds == "zzz" else []:
            view = until(lambda: member.request("GET", "/v1/members").json, lambda view: groups(view) == expected)
            assert "split brain" in view["summary"]
            same(member.request("GET", "/stopz").status, 503)

        stray.stop()
        stray.configure(ensemble.members)
        (command,) = re.findall("`zooid (.*?)`", status["warnings"][0]["advice"])
        subprocess.run([ZOOID, *command.split()], cwd=stray.folder, check=True)
        ensemble.start(stray)
        until(lambda: run("status", [stray]), lambda result: result[1]["survives_one_loss"])
        same(stray.read("/kept"), b"1")
    finally:
        ensemble.end()
