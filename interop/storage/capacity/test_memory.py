"""A leak reaches the memory alarm, the servers stay up, and deleting nodes clears it."""

import contextlib
import itertools
import re
import subprocess
from pathlib import Path

import pytest
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, note
from harness.server import ZOOID, Server

QUOTA_EXCEEDED = -125
MIB = 1 << 20
CAP_MIB = 256
DEFAULTS = {"snapCount": None, "preAllocSize": None}
SMALL = DEFAULTS | {"maxTreeBytes": 2 * MIB}
ALARM = 'capacity_alarm{resource="memory"}'


def zooid(*arguments):
    done = subprocess.run([ZOOID, *arguments], capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


def metric(server, name):
    found = eventually(lambda: re.search(rf"zk_{re.escape(name)}\t(\d+)", server.word("srvr zooid")), name)
    return int(found[1])


def leak(client, node=lambda n: wire.create(f"/leak/{n}", bytes(10_000)), batch=10):
    """Creates nodes in multis until one is refused."""
    client.create("/leak")
    numbers = itertools.count()
    for _ in range(2000):
        reply = client.call(wire.MULTI, wire.multi([(wire.CREATE, node(next(numbers))) for _ in range(batch)]))
        if wire.multi_errors(reply):
            break
    assert wire.multi_errors(reply) == [QUOTA_EXCEEDED] + [-2] * (batch - 1)


def require_only_growth_refused(server):
    client = server.client()
    with pytest.raises(wire.Refused) as refusal:
        client.create("/more")
    assert refusal.value.code == QUOTA_EXCEEDED
    lock = client.create("/lock-", b"first", flags=wire.EPHEMERAL_SEQUENTIAL)
    client.set(lock, b"other")
    assert client.get(lock) == b"other"
    client.delete(lock)
    client.close()


def is_overwritten(client, path):
    try:
        client.set(path, client.get(path))
    except wire.Refused as refusal:
        assert refusal.code == QUOTA_EXCEEDED
        return False
    return True


def test_alarm_outlasts_the_leader_and_deletes_clear_it(folder):
    with Ensemble("zzz", folder, SMALL) as ensemble:
        leader, follower = ensemble.leader(), ensemble.followers()[0]
        leak(follower.client())
        for member in ensemble.members:
            require_only_growth_refused(member)
            eventually(lambda member=member: "capacity alarm raised" in member.log(), "the alarm is logged")
            assert re.search('memory is low.* fastest_growing="/leak"', member.log())
        for command in ("status", "doctor"):
            code, text = zooid(command, ensemble.connect_string)
            assert code != 0 and "memory alarm" in text and "of maxTreeBytes" in text, text
        assert "/leak" in zooid("du", follower.connect_string)[1]
        code, text = zooid("limit", "set", "ip:127.0.0.7", "--block", "--config", follower.config)
        assert code == 0, text

        leader.kill()
        ensemble.wait_ready()
        require_only_growth_refused(follower)
        ensemble.start(leader)
        ensemble.wait_ready()
        require_only_growth_refused(leader)

        code, text = zooid("cli", "-server", follower.connect_string, "deleteall", "/leak")
        assert code == 0, text
        eventually(lambda: not any(metric(member, ALARM) for member in ensemble.members), "the alarm clears")
        follower.client().create("/more")
        assert "maxTreeBytes" not in zooid("status", ensemble.connect_string)[1]


def test_standalone_server_loads_a_tree_above_its_limit(folder):
    server = Server(folder, "z", SMALL)
    with server:
        leak(server.client())
    server.settings["maxTreeBytes"] = MIB
    with server:
        require_only_growth_refused(server)
    server.settings["maxTreeBytes"] = 0
    with server:
        server.client().create("/more")


@pytest.mark.full
@pytest.mark.java
def test_client_of_a_java_follower_is_refused(folder):
    with Ensemble("jzz", folder, SMALL | {"fastFailover": "false"}) as ensemble:
        java = ensemble.members[0]
        leak(java.client())
        require_only_growth_refused(java)
        text = zooid("migrate", "plan", ensemble.connect_string)[1]
        assert "more than its maxTreeBytes" in text, text


def cap_memory(server, mib=CAP_MIB):
    """Shows the server a cgroup limit in a mount namespace of its own. Nothing enforces it."""
    files = "memory.max memory/memory.limit_in_bytes"
    mock = f"cd /sys/fs/cgroup && mkdir memory && echo {mib * MIB} | tee {files} >/dev/null"
    server.prefix = ["unshare", "-m", "sh", "-c", f'mount -t tmpfs none /sys/fs/cgroup && ({mock}) && exec "$@"', "sh"]


def require_peak_below_cap(server, mib=CAP_MIB):
    """The program's own pages do not count, because the kernel can drop them."""
    kib = dict(re.findall(r"(\w+):\s+(\d+) kB", Path(f"/proc/{server.child.pid}/status").read_text()))
    peak = (int(kib["VmHWM"]) - int(kib["RssFile"])) >> 10
    note(f"{server!r}: tree {metric(server, 'tree_memory_bytes') >> 20} MiB, peak {peak} MiB")
    assert mib // 2 < peak < mib


@pytest.mark.full
@pytest.mark.root
@pytest.mark.parametrize("sync", [pytest.param("DIFF", marks=pytest.mark.slow), "SNAP"])
def test_default_limit_keeps_an_ensemble_within_its_memory(folder, sync):
    settings = DEFAULTS | {"forceSnapshotSync": "true" if sync == "SNAP" else None}
    with Ensemble("zzz", folder, settings, setup=cap_memory) as ensemble:
        writer, lagging = ensemble.followers()
        client = writer.client()
        leak(client, lambda n: wire.create(f"/leak/{n}", bytes(1000)), 200)
        ensemble.wait_in_sync()
        require_peak_below_cap(lagging)
        # The member returns with a full tree, and receives 80 MB of log or a second full tree.
        lagging.kill()
        for _ in range(400):
            client.call(wire.MULTI, wire.multi([(wire.SET, wire.set_data("/leak/0", bytes(1000)))] * 200))
        assert sync in ensemble.rejoin(lagging)
        # Until it has released the buffers of that transfer, the member may refuse overwrites too.
        returned = lagging.client()
        eventually(lambda: is_overwritten(returned, "/leak/0"), "an overwrite succeeds")
        for member in ensemble.members:
            require_only_growth_refused(member)
            require_peak_below_cap(member)


LEAKS = {
    "empty": (lambda n: wire.create(f"/leak/{n}"), 2000),
    "large": (lambda n: wire.create(f"/leak/{n}", bytes(70_000)), 5),
    "pages": (lambda n: wire.create(f"/leak/{n}", bytes(16_300)), 20),
    "paths": (lambda n: wire.create(f"/leak/{n // 2:02000}" + "/child" * (n % 2)), 100),
    "acls": (lambda n: wire.create(f"/leak/{n}", acl=[(31, "digest", f"user{n}:{'h' * 28}")]), 1000),
    "ephemerals": (lambda n: wire.create(f"/leak/{n:020}", flags=wire.EPHEMERAL), 1000),
}


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.parametrize("kind", LEAKS)
def test_estimate_covers_each_kind_of_leak(folder, kind):
    server = Server(folder, "z", {"maxSessionTimeout": 600_000})
    cap_memory(server)
    with server:
        client = server.client()
        leak(client, *LEAKS[kind])
        require_peak_below_cap(server)
        client.close()
        require_peak_below_cap(server)


@pytest.mark.full
@pytest.mark.root
def test_idle_connections_to_a_small_observer_stop_no_write(folder):
    ensemble = Ensemble("zz+z", folder, DEFAULTS | {"maxClientCnxns": 0, "maxSessionTimeout": 600_000})
    [observer] = ensemble.observers
    cap_memory(observer, 64)
    with ensemble, contextlib.ExitStack() as clients:
        writer = ensemble.leader().client(600_000)
        for number in range(200):
            writer.create(f"/{number}", bytes(100_000))
        with pytest.raises(wire.Gone):
            for _ in range(5000):
                clients.callback(observer.client(600_000).drop)
        assert "too many connections: the memory is full" in observer.log() and not metric(observer, ALARM)
        # The observer's memory does not limit the tree.
        for number in range(200, 500):
            writer.create(f"/{number}", bytes(100_000))
        eventually(lambda: re.search("memory in use: tree .* connections", zooid("status", ensemble.connect_string)[1]), "status names the uses")
