"""`zooid member` on ensembles that `zooid init` did not create."""

import contextlib
import os
import re
import shutil

import pytest

from harness.ensemble import Ensemble
from harness.expect import eventually, require, same
from harness.server import ZOOID, Server

from .members import connect, dynamic_ensemble, read_config
from .tools import run

full = pytest.mark.full


def member(local, *words):
    return run([ZOOID, "member", *map(str, words), "--config", local.config])


def succeeds(result):
    same(result[0], 0, str(result))
    return result[1]


def refused(result, text):
    require(result[0] == 1 and text in result[2], f"fails with {text!r}: {result}")
    return result[2]


def join(ensemble, local, *words):
    """Runs a command whose last argument is a new member's address, and starts that member."""
    new = ensemble.add("z")
    address = f"{new.line().partition('=')[2].partition(';')[0]};127.0.0.1:{new.port}"
    token = succeeds(member(local, *words, address)).split()[-1]
    new.launch([ZOOID, "serve", "--config", new.config, "--data-dir", os.path.join(new.folder, "data"), "--join", token])
    eventually(lambda: new.alive() and f"server.{new.sid}=" in read_config(local)[0].decode(), lambda: f"it joins: {new.log_tail()}")
    return new


def test_reconfiguration_is_enabled_without_a_restart(folder, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", folder)
    with Ensemble("zzz", folder, dynamic=True) as ensemble:
        first, second, _ = ensemble.members
        refused(member(first, "remove", 2), "pass --enable-reconfig")
        require("sets reconfigEnabled=true" in succeeds(member(first, "remove", 2, "--dry-run")), "the plan has this step")
        join(ensemble, first, "add", "--enable-reconfig")
        ensemble.end()
        ensemble.start()
        ensemble.wait_ready()
        for name, servers in (("outdated", ensemble.connect_string), ("current", first.connect_string)):
            succeeds(run([ZOOID, "context", "add", name, "--server", servers]))
        removed = member(first, "remove", second.sid)
        succeeds(removed)
        same(re.findall(r"context (\w+) still lists (\S+),", removed[2]), [("outdated", second.connect_string)])
        same(re.findall(r"server\.(\d)", read_config(first)[0].decode()), ["1", "3", "4"])


def test_an_invitation_ends_when_its_member_has_synchronised(folder):
    with Ensemble("zzz", folder, dynamic=True) as ensemble:
        first, _, old = ensemble.members
        old.kill()
        shutil.rmtree(old.data)
        ensemble.wait_ready()
        token = succeeds(member(first, "replace", old.sid)).split()[-1]
        old.launch([ZOOID, "serve", "--config", old.config, "--join", token])
        ensemble.wait_ready()
        again = [ZOOID, "serve", "--config", f"{folder}/other.cfg", "--data-dir", f"{folder}/other", "--join", token, "--no-start"]
        eventually(lambda: run(again)[2].count("expired, used or withdrawn") == 2, lambda: str(run(again)))


@full
def test_a_dead_member_is_replaced_without_a_restart(folder):
    with Ensemble("zzz", folder, dynamic=True) as ensemble:
        first, dead, _ = ensemble.members
        dead.kill()
        ensemble.wait_ready()
        refused(member(first, "add", "127.0.0.9", "--enable-reconfig"), "start server.2")
        join(ensemble, first, "replace", dead.sid, "--enable-reconfig")
        same(re.findall(r"server\.(\d)", read_config(first)[0].decode()), ["1", "3", "4"])


@full
def test_java_members_need_a_restart_to_enable_it(folder):
    with Ensemble("zjz", folder) as ensemble:
        refused(member(ensemble.members[0], "remove", 2, "--enable-reconfig"), "restart them one at a time")


@full
@pytest.mark.parametrize("kinds", ["zjz", "zzj"])
def test_a_mixed_ensemble_grows_and_shrinks(folder, kinds):
    with dynamic_ensemble(kinds, folder, {}) as ensemble:
        first = ensemble.members[0]
        join(ensemble, first, "add")
        succeeds(member(first, "remove", 2))
        same(re.findall(r"server\.(\d)", read_config(first)[0].decode()), ["1", "3", "4"])


@full
def test_a_replacement_inherits_the_group_and_weight(folder):
    with dynamic_ensemble("zzz", folder, {"group.1": "1:2:3", "weight.1": 2, "weight.2": 2, "weight.3": 2}) as ensemble:
        join(ensemble, ensemble.members[0], "replace", 2)
        lines = read_config(ensemble.members[0])[0].decode().splitlines()
        require({"group.1=1:3:4", "weight.4=2"} <= set(lines), str(lines))


@full
def test_the_advice_for_a_standalone_server_works(folder):
    ensemble = Ensemble("z", folder, dynamic=True)
    with contextlib.ExitStack() as stack:
        stack.callback(ensemble.end)
        server = stack.enter_context(Server(os.path.join(folder, "standalone"), "z"))
        with contextlib.closing(server.client()) as session:
            session.create("/kept", b"data")
        lines = refused(member(server, "add", "127.0.0.2"), "standalone").partition("restart it:")[2]
        server.stop()
        with open(server.config, "a") as config, open(os.path.join(server.folder, "data/myid"), "w") as myid:
            config.write(lines.replace("server.1=HOST:2888:3888", ensemble.members[0].line()))
            myid.write("1")
        server.start_as_configured().wait_ready()
        with contextlib.closing(connect(join(ensemble, server, "add"), auth=False)) as session:
            same(session.read("/kept")[0], b"data")
