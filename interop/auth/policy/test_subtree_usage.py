"""The usage metrics of the paths that have a quota or a subtree ACL."""

import re
import subprocess

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually
from harness.server import ZOOID, Server


@pytest.fixture
def server(folder):
    server = Server(folder, "z", {"forceSync": "no"}, admin=True).start().wait_ready()
    yield server
    server.stop()


def zooid(*words):
    subprocess.run([ZOOID, *words], check=True, capture_output=True, timeout=DEADLINE_S)


def rule(server, *words):
    zooid("subtree-acl", *words, "--data-dir", server.data)


def usage(server, name, rest=""):
    """The values of `subtree_NAME` by the escaped path."""
    lines = re.findall(rf'^subtree_{name}(?:{{path="(.*)",{rest}}})? (\S+)$', server.request("GET", "/metrics", None).text, re.M)
    return {path: float(value) for path, value in lines}


def create_all(client, nodes):
    replies = client.pipeline([(wire.CREATE, wire.create(path, data)) for path, data in nodes])
    assert not any(reply.code for reply in replies)


def test_each_tenant_has_its_own_usage(server):
    client = server.client()
    create_all(client, [(path, b"12") for path in ("/apps", "/apps/a", "/apps/a/1", "/apps/a/2", "/apps/b", '/apps/b/"c"', "/apps/bb")])
    for path, limit in ("/apps/a", "3"), ("/apps/b", "30"):
        zooid("cli", "-server", server.connect_string, "setquota", "-n", limit, path)
    for path in "/apps", '/apps/b/"c"', "/missing":
        rule(server, "set", path, "ip:127.0.0.0/8:cdrwa")
    nodes = {"/apps": 7, "/apps/a": 3, "/apps/b": 2, '/apps/b/\\"c\\"': 1, "/missing": 0}
    eventually(lambda: usage(server, "nodes") == nodes, lambda: usage(server, "nodes"))
    assert usage(server, "data_bytes") == {path: 2 * count for path, count in nodes.items()}
    assert (usage(server, "quota_nodes"), usage(server, "quota_bytes")) == ({"/apps/a": 3, "/apps/b": 30}, {})
    assert usage(server, "quota_used_ratio") == {"/apps/a": 1, "/apps/b": pytest.approx(2 / 30)}

    client = server.client()
    for path in "/apps/a/1", "/apps/a", "/apps/bb", "/":
        client.get(path)
    client.set("/apps/b", b"")
    rule(server, "remove", "/missing")
    for kind, expected in ("read", {"/apps": 3, "/apps/a": 2}), ("write", {"/apps": 1, "/apps/b": 1}):
        counts = usage(server, "sampled_requests_total", f'kind="{kind}",')
        assert {path: count for path, count in counts.items() if count} == expected
        assert len(counts) == 4

    # Nobody may list the quotas now, and the fullest one still shows.
    rule(server, "set", "/zookeeper/quota", "ip:10.0.0.1:r")
    assert (usage(server, "quota_used_ratio"), usage(server, "quotas_unlisted")) == ({"": 1}, {"": 2})
    assert "/apps/a" not in usage(server, "nodes")


def test_a_large_subtree_is_counted_and_many_quotas_are_bounded(server):
    client = server.client()
    client.create("/large")
    for start in range(0, 20_000, 1000):
        create_all(client, [(f"/large/{start + number}", b"") for number in range(1000)])
    rule(server, "set", "/large", "world:anyone:r")
    eventually(lambda: usage(server, "nodes") == {"/large": 20_001}, lambda: usage(server, "nodes"))

    client.create("/q1001")
    for leaf, data in ("", b""), ("/zookeeper_limits", b"count=1,bytes=-1"), ("/zookeeper_stats", b"count=0,bytes=0"):
        create_all(client, [(f"/zookeeper/quota/q{number:04}{leaf}", data) for number in range(1002)])
    server.stop()
    server.start().wait_ready()
    assert (len(usage(server, "quota_nodes")), usage(server, "quotas_unlisted")) == (1000, {"": 2})
    assert usage(server, "quota_used_ratio")[""] == 1
