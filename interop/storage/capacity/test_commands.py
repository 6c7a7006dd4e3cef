"""Long-running commands wait through a capacity alarm or a block, say why, and then continue."""

import subprocess
from pathlib import Path

import pytest
from harness.expect import eventually
from harness.process import Process
from harness.server import ZOOID, Server

from .test_memory import SMALL, leak, zooid

APP = ("--auth", "digest:app:secret")


@pytest.fixture
def start(folder):
    def launch(name, *words):
        Path(folder, name).mkdir()
        started.append(Process(f"{folder}/{name}"))
        started[-1].launch([ZOOID, *words], stdin=subprocess.DEVNULL)
        return started[-1]
    started = []
    yield launch
    for process in started:
        process.kill()


@pytest.fixture
def pair(folder):
    with Server(f"{folder}/source", admin=True) as source, Server(f"{folder}/target", settings=SMALL) as target:
        source.client().create("/app")
        yield source, target


def link(start, source, target, name, *words):
    return start(name, "link", "run", "--name", name, "--from", f"{source.host}:{source.admin_port}",
                 "--to", target.connect_string, "--map", f"/app=/{name}", *words)


def says(process, text):
    eventually(lambda: text in process.log(), lambda: f"it says {text!r}: {process.log_tail()}")


def arrives(process, client, path):
    eventually(lambda: client.exists(path), lambda: f"{path} exists: {process.log_tail()}")


def limit(server, *words):
    code, said = zooid("limit", *words, "-c", server.config)
    assert code == 0, said


@pytest.mark.full
def test_link_status_names_the_targets_alarm(pair, start):
    source, target = pair
    arrives(link(start, source, target, "running"), target.client(), "/running")
    leak(target.client())
    source.client().create("/app/during")
    command = "link", "status", "--to", target.connect_string
    eventually(lambda: "the target has a capacity alarm" in zooid(*command)[1], "the status names the alarm")
    assert zooid(*command)[0] == 1


def test_an_alarm_ends_no_command(pair, start, folder):
    source, target = pair
    client, server = target.client(), ("--server", target.connect_string)
    running = link(start, source, target, "running")
    arrives(running, client, "/running")
    leak(client)
    source.client().create("/app/during")
    # The reserve for ephemeral nodes admits only small ones.
    large = "x" * 5000
    starting = link(start, source, target, "starting")
    register = start("register", "register", "/group", "--id", "a", "--data", large, *server)
    lock = start("lock", "lock", "/lock", "--id", large, *server, "--", "touch", f"{folder}/locked")
    for process in (running, starting, register, lock):
        says(process, "QuotaExceeded")
    assert "authenticate" not in starting.log()
    assert zooid("cli", "-server", target.connect_string, "deleteall", "/leak")[0] == 0
    arrives(running, client, "/running/during")
    arrives(starting, client, "/starting/during")
    arrives(register, client, "/group/a")
    eventually(Path(folder, "locked").exists, lock.log_tail)


@pytest.mark.full
def test_a_block_ends_no_command(pair, start, folder):
    source, target = pair
    client, server = target.client(), ("--server", target.connect_string, *APP)
    client.create("/value", b"blue")
    Path(folder, "password").write_text("secret")
    Path(folder, "template").write_text('{{ get("/value") }}')
    running = link(start, source, target, "running", *APP, "--from-user", "app", "--from-password-file", f"{folder}/password")
    arrives(running, client, "/running")
    limit(source, "set", "digest:app", "--block", "--force")
    source.client().create("/app/during")
    says(running, "blocked")
    limit(target, "set", "digest:app", "--block", "--force")
    register = start("register", "register", "/group", "--id", "a", *server)
    render = start("render", "config", "render", f"{folder}/template", "--output", f"{folder}/rendered", *server)
    for process in (register, render):
        says(process, "trying")
    for side in pair:
        limit(side, "rm", "digest:app")
    client = target.client()
    arrives(running, client, "/running/during")
    arrives(register, client, "/group/a")
    eventually(Path(folder, "rendered").exists, render.log_tail)


def test_a_link_accepts_the_id_that_it_creates_as_an_administrator(pair, start, folder):
    source, target = pair
    secret = subprocess.run([ZOOID, "admin", "add", "link", "--output", "-", "-c", source.config], capture_output=True, check=True).stdout
    Path(folder, "secret").write_bytes(secret)
    running = link(start, source, target, "copy", "--from-user", "zooid.admin", "--from-password-file", f"{folder}/secret")
    arrives(running, target.client(), "/copy")
