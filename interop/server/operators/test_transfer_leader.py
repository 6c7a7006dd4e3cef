"""`zooid transfer-leader` and `POST /v1/leader/transfer` on real members, and how their elections are reported."""

import base64
import hashlib
import json
import os
import re
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import on, zooid_only
from harness.server import ZOOID, Server

SUPER, OPERATOR = "super:secret", "operator:secret"
CONFIG = "/zookeeper/config"
READ, WRITE = 1, 2
RECONFIG, BAD_VERSION = 16, -103


def digest(login):
    return login.partition(":")[0] + ":" + base64.b64encode(hashlib.sha1(login.encode()).digest()).decode()


ACCESS = {"DigestAuthenticationProvider.superDigest": digest(SUPER), "4lw.commands.whitelist": "srvr,mntr"}
# These tests assert the cause and the winner of every election, also while a member is paused, so none may time out.
SETTINGS = {**ACCESS, "syncLimit": 60, "failureTimeoutMs": 120_000}
# Local sessions open while the leader is paused.
CLASSIC = {**SETTINGS, "fastFailover": "false", "localSessionsEnabled": "true", "4lw.commands.whitelist": "*"}


def prepare(member):
    member.admin = member.client_port_in_line = True
    member.word_timeout_s = DEADLINE_S
    if not member.is_java:
        member.settings |= {"audit.enable": "true", "audit.file": os.path.join(member.folder, "audit.log")}


def on_members(kinds, settings):
    return lambda test: zooid_only(on(kinds, settings=settings, setup=prepare)(test))


def zooid(*words):
    return subprocess.run([ZOOID, *map(str, words)], check=False, capture_output=True, text=True, timeout=3 * DEADLINE_S)


def command(via, *words, login=SUPER):
    return zooid("transfer-leader", *words, "--server", via.connect_string, *(["--auth", f"digest:{login}"] if login else []))


def succeeds(via, *words, **options):
    done = command(via, *words, **options)
    same((done.returncode, done.stderr), (0, ""), f"transfer-leader {words}")
    return done.stdout


def fails(via, *words, because, **options):
    done = command(via, *words, **options)
    same((done.returncode, done.stdout), (1, ""), f"transfer-leader {words}: {done.stderr}")
    require(because in done.stderr, f"no {because!r} in {done.stderr!r}")
    return done.stderr


def post(via, query="", login=SUPER):
    return via.request("POST", f"/v1/leader/transfer?{query}", **({"Authorization": f"digest {login}"} if login else {}))


def rejected(reply, status, because):
    require(reply.status == status and because in reply.json["detail"], f"{reply.status} {reply.text}")


def metrics(member):
    lines = member.request("GET", "/metrics").text.splitlines()
    return {name.replace(",}", "}"): float(value) for name, _, value in (line.rpartition(" ") for line in lines if line[0] != "#")}


def audit_results(member):
    with open(os.path.join(member.folder, "audit.log")) as file:
        return re.findall(r"user=(\S+)\tip=127.0.0.1\toperation=transferLeader\tresult=(\w+)", file.read())


def change_of(report):
    return report["old_leader"], report["new_leader"], report["changed"]


@on_members("zzz+z", SETTINGS)
def test_a_named_member_leads_through_any_member(ensemble):
    observer = ensemble.observers[0]
    for role in ("leader", "target", "follower", "observer"):
        old, (target, other) = ensemble.leader(), ensemble.followers()
        via = {"leader": old, "target": target, "follower": other, "observer": observer}[role]
        report = json.loads(succeeds(via, target.sid, "--json"))
        same(target.mode(), "leader", f"the target's role directly after a request to the {role}")
        same(change_of(report), (old.sid, target.sid, True))
        same(report["epoch"], target.zxid() >> 32, "the epoch")
    old, target = ensemble.leader(), ensemble.followers()[0]
    text = succeeds(observer, target.connect_string)
    require(re.fullmatch(rf"Transferred leadership from server.{old.sid} to server.{target.sid} in \d+ ms \(epoch \d+\).\n", text), text)
    ensemble.wait_ready()
    same(change_of(post(observer, f"member={old.sid}").json), (target.sid, old.sid, True))
    same(old.mode(), "leader", "the target's role directly after the HTTP request")


@on_members("zzz+z", SETTINGS)
def test_the_election_is_reported_with_its_cause_and_duration(ensemble):
    old, target = ensemble.leader(), ensemble.followers()[0]
    clients = [member.client() for member in ensemble.voters]
    before = [metrics(member) for member in ensemble.voters]
    epoch = json.loads(succeeds(old, target.sid, "--json"))["epoch"]
    ensemble.wait_ready()
    for member, client, earlier in zip(ensemble.voters, clients, before, strict=True):
        client.create(f"/kept-{member.sid}")
        client.close()
        now = metrics(member)
        same((now["leader_id"], now["leader_epoch"]), (target.sid, epoch), f"the leader of {member}")
        count, kept = 'elections_total{cause="transfer"}', 'election_connections_total{result="kept"}'
        same(now[count] - earlier[count], 1, f"new transfers on {member}")
        require(now[kept] > earlier[kept], f"{member} counts no kept connection")
        role = member.request("GET", "/v1/elections").json["roles"][-1]
        duration_ms = round(now['last_election_duration_seconds{cause="transfer"}'] * 1000)
        same((role["epoch"], role["cause"], role["without_leader_ms"]), (epoch, "transfer", duration_ms))
    duration_ms = target.request("GET", "/v1/elections").json["roles"][-1]["without_leader_ms"]
    status = ("status", old.connect_string, "--admin-port", 0, "--timeout", DEADLINE_S)
    text = zooid(*status).stdout
    require(re.search(rf"\nLast election: \d+ s ago, took {duration_ms} ms, cause: transfer\n", text), text)
    election = json.loads(zooid(*status, "--json").stdout)["last_election"]
    same((election["cause"], election["duration_ms"]), ("transfer", duration_ms))


@on_members("zzz+z", SETTINGS)
def test_a_member_that_is_down_is_rejected_until_it_returns(ensemble):
    leader, target = ensemble.leader(), ensemble.followers()[0]
    target.kill()
    ensemble.wait_ready()
    require("`zooid status`" in fails(leader, target.sid, because="is down or lags"), "no advice")
    status = zooid("status", leader.connect_string, "--admin-port", 0).stdout
    require(re.search(rf"{target.connect_string} +DOWN", status), status)
    rejected(post(leader, f"member={target.sid}"), 409, "is down or lags")
    require("name another follower" in fails(leader, target.sid, because="is down or lags"), "no advice")
    succeeds(leader, next(voter for voter in ensemble.voters if voter not in (leader, target)).sid)
    ensemble.start(target)
    ensemble.wait_ready()
    succeeds(leader, target.sid)
    same(ensemble.leader(), target, "the leader")


@on_members("zzz+z", SETTINGS)
def test_the_leader_stays_if_its_successor_has_just_frozen(ensemble):
    leader, (target, other) = ensemble.leader(), ensemble.followers()
    for request in (lambda: fails(other, target.sid, because="is down or lags"),
                    lambda: rejected(post(other, f"member={target.sid}"), 409, "is down or lags")):
        epoch = ensemble.wait_in_sync() >> 32
        target.pause()
        try:
            request()
        finally:
            target.resume()
        same((leader.mode(), leader.zxid() >> 32), ("leader", epoch), "the leader and its epoch")


@on_members("zzz", SETTINGS)
def test_a_reloaded_priority_attracts_the_leadership_until_a_manual_transfer(ensemble):
    preferred, other = ensemble.followers()

    def status(*options):
        return zooid("status", other.connect_string, "--admin-port", 0, "--timeout", DEADLINE_S, *options).stdout

    require("priority" not in status(), status())
    done = zooid("reload", "--local", "--set", "leaderPriority=10", "--config", preferred.config)
    same(done.returncode, 0, done.stderr)
    require(f"Leader priority: server.{preferred.sid} has 10" in status(), status())
    done = zooid("reload", "--config", preferred.config)
    require(done.returncode == 0 and "differs" not in done.stdout + done.stderr, f"{done.stdout}{done.stderr}")
    eventually(lambda: preferred.mode() == "leader", "the preferred member leads")
    ensemble.wait_ready()
    succeeds(preferred, other.sid)
    ensemble.wait_ready()
    priorities = json.loads(status("--json"))["leader_priorities"]
    same((priorities["members"][0], priorities["suspended"]), ({"id": preferred.sid, "priority": 10}, True))
    require(f"`zooid transfer-leader {preferred.sid}`" in " ".join(status().split()), status())


def with_one_classic_member(member):
    prepare(member)
    member.settings |= {"fastFailover": "false"} if member.sid == 3 else {"linearizableReads": "true"}


@zooid_only
@on("zzz", settings=SETTINGS, setup=with_one_classic_member)
def test_a_leader_without_fast_failover_is_reported(ensemble):
    leader = ensemble.restart_all()
    same(leader.sid, 3, "the leader")
    via = ensemble.followers()[0]
    where = (via.connect_string, "--admin-port", 0, "--timeout", DEADLINE_S)

    def gauges():
        found = metrics(via)
        return [found[name] for name in ("fast_failover_enabled", "fast_failover_active", "linearizable_reads_active")]

    same(gauges(), [1, 0, 0])
    text = zooid("status", *where).stdout
    require("despite linearizableReads" in text and "Degraded" in text and "run zooid transfer-leader" in text, text)
    succeeds(via)
    ensemble.wait_ready()
    same(gauges(), [1, 1, 1])
    text = zooid("doctor", *where).stdout
    require("has fastFailover=false" in text and "despite linearizableReads" not in text, text)


@on_members("zzz+z", CLASSIC)
def test_a_transfer_requires_the_rights_of_reconfig(ensemble):
    leader, via = ensemble.leader(), ensemble.followers()[0]
    admin = leader.client()
    admin.auth("digest", SUPER)
    for permissions, login in ((WRITE, None), (WRITE, "super:guess"), (31 - WRITE, OPERATOR)):
        admin.call(wire.SET_ACL, wire.set_acl(CONFIG, [(READ, "world", "anyone"), (permissions, "digest", digest(OPERATOR))]))
        fails(via, login=login, because="requires WRITE permission on /zookeeper/config")
        rejected(post(via, login=login), 403, "requires WRITE permission on /zookeeper/config")
    fails(via, leader.sid, login=OPERATOR, because="permission denied")
    same(ensemble.leader(), leader, "the leader after rejected requests")
    admin.call(wire.SET_ACL, wire.set_acl(CONFIG, [(READ, "world", "anyone"), (WRITE, "digest", digest(OPERATOR))]))
    admin.close()
    report = json.loads(succeeds(via, "--json", login=OPERATOR))
    same(change_of(report), (leader.sid, ensemble.leader().sid, True))

    def results():
        return [result for users, result in audit_results(via) if "operator" in users.split(",")]

    eventually(lambda: results() == ["failure"] * 3 + ["invoked"], lambda: f"the audit log has {results()}")


@on_members("zzz+z", CLASSIC)
def test_requests_that_change_nothing(ensemble):
    leader, via, observer = ensemble.leader(), ensemble.followers()[0], ensemble.observers[0]
    epoch = leader.zxid() >> 32
    same(succeeds(via, leader.sid), f"server.{leader.sid} is already the leader (epoch {epoch}).\n")
    same(change_of(post(via, f"member={leader.sid}").json), (leader.sid, leader.sid, False))
    for member, status, because in ((9, 404, "server.9 is not a member"), (observer.sid, 409, "is an observer")):
        fails(via, member, because=because)
        rejected(post(via, f"member={member}"), status, because)
    fails(via, "elsewhere:2181", because="is not among the discovered members")
    fails(via, "127.0.0.1", because="matches several members")
    for query in ("member=two", "to=2", "timeout=0", "timeout=1h"):
        same(post(via, query).status, 400, query)
    with_body = via.request("POST", "/v1/leader/transfer", f"member={via.sid}", Authorization=f"digest {SUPER}")
    rejected(with_body, 400, "takes no body")
    # A request that was sent again after an election names an epoch that has ended.
    client = via.client()
    client.auth("digest", SUPER)
    stale = wire.buffer(None) * 2 + wire.buffer(f"zooid.transferLeader=any,zooid.epoch={epoch - 1}".encode()) + struct.pack(">q", -1)
    client.send(RECONFIG, stale)
    same(client.receive().code, BAD_VERSION, "the answer to a stale request")
    client.close()
    same((ensemble.leader(), leader.zxid() >> 32), (leader, epoch), "the leader and its epoch")


@on_members("zzz+z", CLASSIC)
def test_without_fast_failover_the_voters_choose(ensemble):
    leader, (target, other) = ensemble.leader(), ensemble.followers()
    require("name no member" in fails(other, target.sid, because="requires Zooid with fastFailover"), "no advice")
    target.kill()
    ensemble.wait_ready()
    fails(other, because="not a quorum without the leader")
    ensemble.start(target)
    ensemble.wait_ready()
    reply = post(other)
    same(change_of(reply.json), (leader.sid, ensemble.leader().sid, True))


@on_members("zzz+z", CLASSIC)
@pytest.mark.full
def test_a_timeout_and_another_winner_are_failures(ensemble):
    leader, (via, winner) = ensemble.leader(), ensemble.followers()
    same(post(via, f"member={leader.sid}").status, 200, "a request that opens the HTTP session")
    # With equal logs, the higher ID wins.
    ensemble.wait_in_sync()
    leader.pause()
    with ThreadPoolExecutor() as pool:
        pending = pool.submit(post, via, f"member={via.sid}&timeout=10m")
        eventually(lambda: via.srvr()["Outstanding"] == "1", "the request is in flight")
        rejected(post(winner, "timeout=100ms"), 504, "may still complete")
        fails(winner, "--timeout", "2s", because="within 2s")
        leader.kill()
        rejected(pending.result(), 409, f"server.{winner.sid} leads")
    ensemble.start(leader)
    ensemble.wait_ready()


@on_members("zzj", {**SETTINGS, "reconfigEnabled": "true"})
def test_a_java_leader_is_restarted_instead(ensemble):
    first, _, java = ensemble.members
    membership = first.read(CONFIG)
    for via in (first, java):
        require("restart it" in fails(via, because="runs Apache ZooKeeper or an older Zooid"), "no advice")
    rejected(post(first, "member=1"), 409, "runs Apache ZooKeeper")
    same((ensemble.leader(), first.read(CONFIG)), (java, membership), "the leader and the membership")
    java.stop()
    ensemble.wait_ready()
    ensemble.start(java)
    leader = ensemble.leader()
    fails(java, java.sid, because="requires Zooid with fastFailover")
    report = json.loads(succeeds(java, "--json"))
    same(change_of(report), (leader.sid, ensemble.leader().sid, True))
    ensemble.wait_in_sync()


@zooid_only
def test_a_standalone_or_absent_server_has_no_leader(folder):
    with Server(folder, settings=SETTINGS, admin=True) as server:
        fails(server, because="the server is standalone")
        rejected(post(server), 409, "the server is standalone")
        require("leader_id" not in metrics(server), "a standalone server names a leader")
    fails(server, because="does not answer")
