"""Kafka and a Curator application (Tenants.java) share an ensemble under a read-only root, through leader kills."""

import json
import subprocess
from pathlib import Path

import pytest

from clients.kafka.brokers import JAVA, Broker, KafkaControl
from harness import wire
from harness.access_rules import log_in, public_password
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually
from harness.server import INTEROP_OUT, ZOOID

NO_AUTH, ADD_WATCH = -102, 106
USERS = ("kafka", "orders")


def login_flag(folder, user):
    file = Path(folder, f"{user}.jaas")
    file.write_text(f'Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required username="{user}" password="{user}-pw"; }};')
    return f"-Djava.security.auth.login.config={file}"


def connect(member, user):
    session = member.client()
    log_in(session, user, f"{user}-pw")
    session.sync()
    return session


def recursive_watch(path):
    return ADD_WATCH, wire.buffer(path) + b"\0\0\0\1"


class TenantControl(KafkaControl):
    def __init__(self, ensemble, broker):
        super().__init__(ensemble.members, [broker])
        self.ensemble = ensemble

    def do_kill_leader(self):
        leader = self.ensemble.leader()
        leader.kill()
        self.ensemble.wait_ready()
        self.ensemble.start(leader)
        self.ensemble.wait_ready()

    def do_intrusions(self):
        """What each application's login can do to the other's ephemeral node, on every member."""
        return [it for member in self.ensemble.members for users in (USERS, USERS[::-1]) for it in intrusions(member, *users)]


def intrusions(member, user, other):
    intruder, owner = connect(member, user), connect(member, other)
    parent = {"kafka": "/kafka/brokers/ids", "orders": "/orders/locks/batch"}[other]
    node = f"{parent}/{owner.children(parent)[0]}"
    assert owner.call(wire.GET_ACL, wire.buffer(node)).acl() == wire.OPEN
    requests = [
        (wire.GET, wire.reading(node)), (wire.CHILDREN, wire.reading(parent)), (wire.EXISTS, wire.buffer(node) + b"\1"),
        (wire.SET, wire.set_data(node, b"")), (wire.SET_ACL, wire.set_acl(node, wire.OPEN)), (wire.DELETE, wire.versioned(node)),
        (wire.CREATE, wire.create(f"{parent}/9")), (wire.CREATE, wire.create("/new")), recursive_watch(parent),
    ]
    found = [(user, op) for (op, _), reply in zip(requests, intruder.pipeline(requests), strict=True) if reply.code != NO_AUTH]
    intruder.call(*recursive_watch("/"))
    owner.set(f"/{other}", b"")
    intruder.sync()
    found += intruder.events
    session = owner.read(node)[1]["ephemeralOwner"]
    if member.client(session=(session, public_password(session))).id:
        found.append((user, "resumes the session"))
    intruder.close()
    owner.close()
    return found


@pytest.mark.java
@pytest.mark.full
def test_tenants(folder, run_checks):
    with Ensemble("zzz", folder) as ensemble:
        def zooid(*args, input=None):
            subprocess.run([ZOOID, *args, "-c", ensemble.members[0].config], input=input, text=True, timeout=DEADLINE_S, check=True)

        for user in USERS:
            zooid("user", "add", user, input=f"{user}-pw")
            zooid("subtree-acl", "set", f"/{user}", f"sasl:{user}:cdrwa")
        zooid("subtree-acl", "set", "/", "world:anyone:r")
        broker = Broker(folder, 1, f"{ensemble.connect_string}/kafka", flags=[login_flag(folder, "kafka")])
        with TenantControl(ensemble, broker) as control:
            broker.start()
            observer = connect(ensemble.members[0], "kafka")
            eventually(lambda: observer.exists("/kafka/brokers/ids/1"), broker.log_tail)
            endpoint = json.loads(observer.get("/kafka/brokers/ids/1"))["endpoints"][0].removeprefix("PLAINTEXT://")
            java = [*JAVA[:-1], f"{JAVA[-1]}:{INTEROP_OUT}/kafka_ensemble/classes:{INTEROP_OUT}/kafka_ensemble/lib/*"]
            run_checks([*java, login_flag(folder, "orders"), "Tenants", ensemble.connect_string, endpoint], control.env)
            assert broker.is_running() and not broker.saw_expiry()
