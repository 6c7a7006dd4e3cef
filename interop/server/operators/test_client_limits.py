"""The limits that Apache ZooKeeper lacks warn before they refuse anything, and a reload raises them."""

import re
from pathlib import Path

import pytest

from harness import wire
from harness.plugin import zooid_only
from harness.server import REPO, Server

from .test_limits import refusal, succeeds
from .test_transfer_leader import zooid

QUOTA_EXCEEDED, BAD_ARGUMENTS, GET_EPHEMERALS = -125, -8, 103


def watch(client, number):
    client.exists(f"/{number:05000}", watch=True)


def log_in(client, number):
    client.auth("digest", f"user{number}:secret")


def list_ephemerals(client, number):
    client.create(f"/{number:0100}", flags=wire.EPHEMERAL)
    client.call(GET_EPHEMERALS, wire.buffer("/"))


def status(server):
    return " ".join(zooid("status", "--server", server.connect_string).stdout.split())


def reload(server, *settings):
    succeeds("reload", "-c", server.config, *(word for setting in settings for word in ("--set", setting)))


@zooid_only
@pytest.mark.parametrize("setting, limit, allowed, use", [
    ("watches.bytes", 1 << 20, 100, watch),
    ("watches.session", 20, 20, watch),
    ("watches.address", 20, 20, watch),
    ("maxIdentities", 20, 19, log_in),
    ("multiRead.maxResponseBytes", 2100, 20, list_ephemerals),
])
def test_a_limit_warns_and_is_raised_for_connected_clients(folder, setting, limit, allowed, use):
    with Server(folder) as server:
        client = server.client()
        reload(server, f"{setting}={limit}")
        for number in range(allowed):
            if number == allowed // 2:
                assert setting not in status(server)
            use(client, number)
        assert re.search(rf"clients need (99|100)% of {setting} \({limit}\)", status(server))
        # A refused login closes the connection.
        if use is not log_in:
            assert refusal(use, client, allowed) in (QUOTA_EXCEEDED, BAD_ARGUMENTS)
        reload(server, f"{setting}={2 * limit}")
        use(client, allowed + 1)
        assert setting not in status(server)


@zooid_only
def test_every_reported_limit_is_reloadable_and_documented(folder):
    succeeds("tls", "init", "--dir", f"{folder}/tls", "--member", "127.0.0.1")
    stores = [f"-Dzookeeper.ssl.keyStore.location={folder}/tls/127.0.0.1.pem", "-Dzookeeper.ssl.clientAuth=none",
              "-Dzookeeper.client.portUnification=true"]
    with Server(folder, properties=stores) as server:
        def reported():
            return dict(re.findall(r'client_limit{setting="(.*)"}\t(\d+)', server.word("srvr zooid")))
        settings = {*reported(), "watches.session", "watches.address"}
        assert len(settings) == 9
        reload(server, *(f"{setting}=3000000" for setting in settings))
        assert reported() == dict.fromkeys(settings, "3000000")
        page = Path(REPO, "docs/reference/limits.md").read_text()
        assert [setting for setting in settings if f"`{setting}`" not in page] == []
