"""Evicting and rebalancing clients."""

import json

import pytest

from harness.expect import eventually, require, same

pytestmark = pytest.mark.namespaces

LOGIN = ("app", "password")


def sessions(operator, *words):
    return {int(one["session"], 16): one for one in json.loads(operator.zooid("session", "list", "--json", *words).stdout)}


@pytest.mark.parametrize("secure", [False, pytest.param(True, marks=pytest.mark.full)], ids=["plain", "tls_and_required_sasl"])
def test_evict_a_client(deploy, secure):
    d = deploy(secure=secure, login=LOGIN if secure else None)
    login = {}
    if secure:
        login = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": LOGIN[0], "password": LOGIN[1]}}
        for host in d.running():
            host.configure({"sessionRequireClientSASLAuth": "true"})
            host.stop()
            host.start()
            d.wait_ready()
    witness = d.kazoo([d.hosts[2]], **login)
    for number, (operator, options) in enumerate([(d, []), (d.hosts[1], ["--config", "conf/zoo.cfg"])]):
        faulty = d.kazoo([d.hosts[2]], auth_data=[("digest", f"faulty{number}:x")], **login)
        faulty.create("/lock", ephemeral=True)
        for reply in [faulty.get_async("/lock") for _ in range(200)]:
            reply.get()
        listed = sessions(operator, *options)
        found = listed[faulty.client_id[0]]
        same((found["member"], found["ephemerals"], "sasl:app" in found["users"]), (2, 1, secure))
        require(found["requests_per_second"] > listed[witness.client_id[0]]["requests_per_second"], listed)
        with d.task(commands=1):
            closed = operator.zooid("session", "close", f"digest:faulty{number}", *options)
        same(closed.stdout, f"Closed session {found['session']}.\n")
        same(witness.exists("/lock"), None)
    d.zooid("transfer-leader")
    d.wait_ready()


@pytest.mark.full
def test_a_remote_host_gains_nothing(deploy):
    d = deploy(members=1, spares=1)
    member, stranger = d.hosts.values()
    stranger.install("copied", (member.data / "zooid.admin").read_text())
    for options in ([], ["--auth", "digest:x:y"], ["--admin-file", "conf/copied"]):
        for words in (["session", "close", hex(d.writer.session_id)], ["admin", "create", "eve"], ["rebalance"]):
            done = stranger.zooid(*words, "--server", member.address, *options, check=False)
            require(done.returncode == 1 and "access denied" in done.stderr, done)


@pytest.mark.full
def test_rebalance_after_a_restart(deploy):
    d = deploy()
    restarted, other = d.followers()
    restarted.stop()
    # Each client's other server is the restarted member, which makes the result certain.
    clients = [d.kazoo([host, restarted], randomize_hosts=False) for host in [d.leader(), other] * 9]
    ids = [client.client_id for client in clients]
    require("needs every member" in d.zooid("rebalance", check=False).stderr, "a rebalance starts with a member down")
    restarted.start()
    d.wait_ready()
    for _ in range(2):
        plan = json.loads(d.zooid("rebalance", "--dry-run", "--json").stdout)
        require(not plan["balanced"] and plan["disconnected"] >= 5, plan)
    with d.task(commands=1):
        done = json.loads(d.zooid("rebalance", "--json").stdout)
    same(sorted(one["connections"] for one in done["members"]), [6, 6, 7])
    eventually(lambda: [client.client_id for client in clients] == ids, "the same sessions")


@pytest.mark.full
def test_rebalance_ends_if_clients_cannot_move(deploy):
    d = deploy()
    pinned = [d.kazoo([d.hosts[1]]) for _ in range(3)]
    ids = [client.client_id for client in pinned]
    # These two would lose their sessions: they never reconnect.
    clickhouse = d.hosts[1].client()
    clickhouse.get("/keeper/api_version")
    hasty = d.hosts[1].client(timeout_ms=5999)
    same(sessions(d)[hasty.id]["movable"], False)
    hasty.close()
    done = d.zooid("rebalance", check=False)
    require(done.returncode == 1 and "did not move" in done.stdout, done)
    eventually(lambda: [client.client_id for client in pinned] == ids, "the same sessions")
    clickhouse.get("/")

    silent = d.hosts[1].client()
    done = d.zooid("rebalance", check=False)
    require(f"{silent.id:#x} did not reconnect" in done.stderr, done)
