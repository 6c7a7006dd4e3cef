"""The servers for tests."""

from __future__ import annotations

import os

import pytest

import zooid as library
from zooid.testing import Ensemble, Server


def test_data_outlast_a_crash(zooid: Server) -> None:
    client = zooid.client()
    client.create("/a", "x")
    states = client.states()
    zooid.restart()
    # A request that is sent before the client notices the loss would fail.
    assert "connected" in states
    assert client.get("/a")[0] == b"x"
    zooid.stop()
    zooid.start()
    assert "connected" in states
    assert client.get("/a")[0] == b"x"


def test_a_server_that_cannot_start_says_why() -> None:
    with pytest.raises(RuntimeError, match="tickTime"), Server({"tickTime": "soon"}):
        pass


def test_nothing_is_left() -> None:
    with Server() as server:
        pid, directory = server.pid, server.directory
    assert pid is not None
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)
    assert not directory.exists()


def test_no_client_waits_for_a_server_that_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    pids: list[int | None] = []
    with Server() as server:
        client = server.client()
        monkeypatch.setattr(client, "close", lambda: pids.append(server.pid))
        server.freeze()
    assert pids == [None]


def test_a_frozen_server_can_be_frozen_again() -> None:
    with Server() as server:
        client = server.client(session_timeout=40)
        client.create("/a", "x")
        for _ in range(2):
            server.freeze()
            server.freeze()
            pending = client.submit(client.get, "/a")
            with pytest.raises(TimeoutError):
                pending.result(0.1)
            server.thaw()
            assert pending.result(60)[0] == b"x"


def test_members_can_be_hurt(zooid_ensemble: Ensemble) -> None:
    client = zooid_ensemble.client()
    client.create("/a", "0")
    leader = zooid_ensemble.leader
    for hurt, mend in [(leader.kill, leader.start), (leader.freeze, leader.thaw)]:
        hurt()
        write(client)
        mend()
        leader = zooid_ensemble.leader


def test_a_partitioned_member_serves_no_clients(zooid_ensemble: Ensemble) -> None:
    leader = zooid_ensemble.leader
    alone = leader.client()
    alone.create("/a", "0")
    leader.cut_off()
    pending = alone.submit(alone.get, "/a")
    with pytest.raises(TimeoutError):
        pending.result(0.1)
    with zooid_ensemble.client(session_timeout=4) as others:
        write(others)
    assert zooid_ensemble.leader is not leader
    leader.heal()
    write(alone)
    assert alone.get("/a")[1].version >= 2


def write(client: library.Client) -> None:
    """Writes through the loss of a server."""
    while True:
        try:
            client.set("/a", "x")
            return
        except library.ConnectionLoss:
            pass
