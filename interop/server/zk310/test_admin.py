"""The commands, metrics and purge interval of 3.10. Each test also runs on Apache ZooKeeper."""

from pathlib import Path

import pytest
from harness import wire
from harness.expect import eventually
from harness.server import Server


@pytest.fixture(scope="module", params=["z", pytest.param("x", marks=pytest.mark.java)])
def server(request, module_folder):
    settings = {"extendedTypesEnabled": "true", "autopurge.purgeInterval": "500ms", "snapCount": 2, "preAllocSize": 64}
    with Server(f"{module_folder}/{request.param}", request.param, settings, admin=True) as server:
        yield server


def shed(server, body, name="shed_connections"):
    return server.request("POST", f"/commands/{name}", body, Authorization="digest a:b")


def is_connected(client):
    try:
        client.sync()
    except wire.Gone:
        return False
    return True


def test_counters(server):
    def counters():
        return {name: int(value) for name, value in server.monitor().items() if name.startswith(("zk_op_count", "zk_ttl_"))}

    def added():
        return {name: value - before[name] for name, value in counters().items() if value != before[name]}

    before, client = counters(), server.client()
    assert len(before) == 26
    client.create("/a")
    for path in ("/ttl1", "/ttl2"):
        client.call(wire.TTL, wire.create_ttl(path, b"", wire.OPEN, 600_000))
    client.delete("/ttl1")
    client.set("/a", b"1")
    client.get("/a")
    client.exists("/missing")
    client.children("/")
    client.sync()
    client.ping()
    client.close()
    once = "create_session delete set_data get_data exists get_children sync ping close_session".split()
    expected = {f"zk_op_count_{name}": 1 for name in once} | {"zk_op_count_create": 3, "zk_op_count_total": 12}
    expected |= {"zk_ttl_node_created_count": 2, "zk_ttl_node_deleted_count": 1}
    eventually(lambda: added() == expected, lambda: f"counters: {added()}")
    assert "\njvm.memory.max=" in server.word("envi")


def test_shed_connections_keeps_sessions(server):
    clients = [server.client() for _ in range(40)]
    nothing = {"connections_shed": 0, "percentage_requested": 0, "command": "shed_connections", "error": None}
    assert shed(server, '{"percentage": 0}', "shed").json == nothing
    closed = shed(server, '{"percentage": "50"}').json["connections_shed"]
    assert 0 < closed < 40
    eventually(lambda: not all(map(is_connected, clients)), "some clients are disconnected")
    assert any(map(is_connected, clients))
    assert shed(server, '{"percentage": 100.5}').json["percentage_requested"] == 100
    eventually(lambda: not any(map(is_connected, clients)), "all clients are disconnected")
    for client in clients:
        resumed = server.client(session=(client.id, client.password))
        assert resumed.id == client.id
        resumed.close()


def test_shed_connections_rejects_invalid_requests(server):
    assert server.request("POST", "/commands/shed", '{"percentage": 100}').status == 401
    errors = {"": "Missing required", "{}": "Missing required", "[1]": "Missing required", "{": "Invalid JSON"}
    errors |= {f'{{"percentage": {number}}}': "Percentage must be between 0 and 100" for number in (-1, 101)}
    for body, error in errors.items():
        reply = shed(server, body)
        assert reply.status == 400 and reply.json["error"].startswith(error), (body, reply.text)


def test_purge_interval_with_a_unit(server):
    client, seen = server.client(), set()

    def a_snapshot_was_purged():
        client.set("/", b"")
        snapshots = {path for path in Path(server.data).glob("version-2/snapshot.*") if len(path.suffixes) == 1}
        seen.update(snapshots)
        return seen - snapshots

    eventually(a_snapshot_was_purged, "a snapshot is purged")
    client.close()
