"""An ensemble mirrored through Kafka. `--rounds` is the number of changes, and KAFKA_VERSION selects the brokers.

With KAFKA_UNCOMPACTED=1, Kafka removes no message, so the topic and the target must have each value exactly once."""

import contextlib
import json
import os
import random
import shutil
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.server import ZOOID
from storage.backup.writers import Load
from storage.changes.follower import PASSWORD, Follower
from storage.link import measure
from storage.link.linked import admin_addresses, differences, new_ensemble, superuser, tree, zooid

from . import brokers, order, secure

pytestmark = pytest.mark.java

IS_COMPACTED = not os.environ.get("KAFKA_UNCOMPACTED")
TOPIC = "tree"
PARTITIONS = 3
END, LAST = "/the-end", "/the-very-end"
STEPS = 4
STEP = 40_000
"""So many changes at most lie between two kills."""
WRITTEN = 6_000
"""So many changes come from the writers that try all that a client can do. The others come in bulk."""
PRINTED = 2_000
"""Messages a second that Kafka's console consumer prints on a busy machine: it writes each header by itself."""
MAX_AGE_MS = 3000
SHARED = 100
"""Transactions that touch two topics."""
CODECS = {"gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
"""Their IDs in a batch's attributes."""
CHURN = ("--allow-deletes", "1000000")
"""Between two full syncs, the random writers can delete most of their nodes."""


class World:
    """Source, Kafka, target, the links between them, writers, and a reader of the topic."""

    def __init__(self, folder: str, seed: int, count: int, steps: int, cleanup: contextlib.ExitStack) -> None:
        self.folder, self.random, self.count = folder, random.Random(seed), count
        self.steps = steps
        self.is_settled = False
        self.source, self.target = (new_ensemble("zzz", os.path.join(folder, name)) for name in ("source", "target"))
        segment = brokers.COMPACTED if IS_COMPACTED else brokers.UNCOMPACTED
        self.cluster = brokers.start_cluster(folder, segment=segment)
        cleanup.callback(self.cluster.end)
        for ensemble in (self.source, self.target):
            cleanup.enter_context(ensemble)

        def ports() -> list[int]:
            return [member.port for member in self.source.members if member.process]
        self.load = cleanup.enter_context(Load(ports, seed, pause_s=0.05))
        self.writes(300)
        order.prepare(superuser(self.source))
        self.to = brokers.to_kafka(folder, self.source, self.cluster.address, "--map", f"/={TOPIC}", "--replication", "2",
                                   "--topic-config", f"segment.bytes={segment}")
        self.back = brokers.from_kafka(folder, self.cluster.address, self.target, "--topic", TOPIC, *CHURN)
        self.consumer = brokers.Consumer(folder, self.cluster, TOPIC)
        self.reaches(self.target, "/writer0")
        self.followers = [
            Follower(os.path.join(ensemble.folder, "changes"), [member.admin_port for member in ensemble.members], "--from", "0x0",
                     "--prefix", order.TOP) for ensemble in (self.source, self.target)]
        self.bulk = order.Counter(ports, seed, 0.25 if count > WRITTEN else 2)
        self.bulk.start()
        cleanup.callback(self.end)

    def writes(self, count: int) -> None:
        end = self.load.count() + count
        eventually(lambda: self.load.count() >= end, lambda: f"writes go on: {self.source.state()}")

    def reaches(self, ensemble: Ensemble, path: str, *links: brokers.Link) -> None:
        links = links or (self.to, self.back)

        def there() -> bool:
            client = superuser(ensemble)
            found = client.exists(path) is not None
            client.close()
            return found and all(link.alive() for link in links)
        eventually(there, lambda: " ".join([f"{path} arrives:", *(link.log_tail() for link in links)]))

    def trouble(self, step: int) -> None:
        """Something is killed under load, and comes back: first one of each kind, then at random."""
        kind = step % 3 if step < STEPS else self.random.randrange(3)
        if kind == 0:
            for link in (self.to, self.back):
                link.kill()
                self.writes(self.random.randrange(50, 200))
                link.start()
        elif kind == 1:
            for ensemble in (self.source, self.target):
                member = self.random.choice(ensemble.members)
                member.kill()
                self.writes(self.random.randrange(50, 200))
                ensemble.start(member)
                ensemble.wait_ready()
        else:
            broker = self.random.choice(self.cluster.brokers)
            broker.kill()
            self.writes(self.random.randrange(50, 200))
            self.cluster.forget(broker)
            broker.start()
            self.cluster.serve()

    def end(self) -> None:
        self.bulk.stopping.set()
        for process in (self.consumer, *self.followers, self.to, self.back):
            process.kill()


def becomes_equal(one: Ensemble, two: Ensemble, link: brokers.Link) -> str:
    """Where compaction was faster than the link, it compares whole trees, and what is missing comes before what differs."""
    eventually(lambda: not differences(tree(one, "/"), tree(two, "/")), lambda: f"the trees are equal: {link.log_tail()}")
    return equal(one, two)


def equal(one: Ensemble, two: Ensemble, top: str = "/") -> str:
    wanted, found = tree(one, top), tree(two, top)
    wrong = differences(wanted, found)
    require(not wrong, lambda: f"{len(wrong)} nodes differ, {wrong[0]}: {found.get(wrong[0])}, want {wanted.get(wrong[0])}")
    return f"{len(wanted)} nodes"


def inject_faults(world: World) -> None:
    """Injects faults of every kind, ends the writers, and requires equal trees. Only the first call has an effect."""
    if world.is_settled:
        return
    steps = max(world.steps, world.count // STEP)
    for step in range(steps):
        world.writes(min(world.count, WRITTEN) // steps)
        # The bulk writer starts with a pause, which a short run could end within.
        due = max(1, (world.count - WRITTEN) * (step + 1) // steps)
        eventually(lambda: world.bulk.count() >= due, lambda: f"writes in bulk go on: {world.source.state()}")
        world.trouble(step)
    world.load.end()
    world.bulk.stop()
    client = superuser(world.source)
    # The second one comes alone, after all that a comparison of whole trees writes.
    for path in (END, order.END):
        client.create(path)
        world.reaches(world.target, path)
        told = becomes_equal(world.source, world.target, world.back)
    client.close()
    world.is_settled = True
    note(f"{told} after {world.load.count() + world.bulk.count()} changes and {steps} rounds of kills")


@pytest.fixture
def world_under_load(request, shared, rounds, sampled):
    @contextlib.contextmanager
    def start(folder):
        note(f"Kafka {brokers.VERSION}")
        # The sample kills links and members, but no broker.
        count, steps = (1000, 2) if sampled else (WRITTEN, STEPS)
        with contextlib.ExitStack() as cleanup:
            yield World(folder, request.getfixturevalue("seed"), rounds or count, steps, cleanup)
    return shared("world", start)


@pytest.fixture
def world(world_under_load):
    inject_faults(world_under_load)
    return world_under_load


def test_trees_are_equal_after_faults(world_under_load):
    inject_faults(world_under_load)


def test_topic_has_each_change_once(world):
    """A plain consumer of Kafka reads each change once, and those of a partition in order."""
    client = superuser(world.source)
    end = client.exists(order.END)["czxid"]
    client.close()
    eventually(lambda: sum(place >= end for place in world.consumer.marks().values()) == PARTITIONS, "the consumer has all",
               DEADLINE_S + world.count / PRINTED)
    last: dict[int, tuple[int, int]] = {}
    count = counted = 0
    for partition, offset, headers, key in world.consumer.messages():
        same(headers["schema"], "1", f"the schema of {partition}/{offset}")
        if headers["kind"] in ("mark", "state"):
            continue
        position = int(headers["zxid"], 16), int(headers["index"])
        before = last.get(partition, (0, 0))
        require(position > before, f"{key} at {partition}/{offset} is {position}, after {before}")
        last[partition] = position
        count += 1
        counted += headers["kind"] == "set" and key.startswith(order.TOP + "/")
    same(len(last), PARTITIONS, "the partitions with changes")
    if not IS_COMPACTED:
        same(counted, sum(map(len, order.values(world.followers[0]).values())), f"the sets below {order.TOP} in the topic")
    note(f"{count} changes in {len(last)} partitions")


def test_target_applies_each_node_in_order(world):
    """The target has applied the values of each node in the order of the source."""
    source, target = map(order.values, world.followers)
    note(order.judge(source, target, may_skip=IS_COMPACTED))


def test_standby_instance_takes_over(world):
    """A second copy of `to-kafka` waits while the first one works, and then goes on for it."""
    second = brokers.to_kafka(os.path.join(world.folder, "spare"), world.source, world.cluster.address, "--map", f"/={TOPIC}")
    eventually(lambda: "waiting as a standby" in second.log(), lambda: f"it waits: {second.log_tail()}")
    world.to.kill()
    world.to = second
    client = superuser(world.source)
    client.create("/by-the-spare")
    client.close()
    world.reaches(world.target, "/by-the-spare")
    status = subprocess.run([ZOOID, "link", "status", TOPIC, "--to", world.target.connect_string], capture_output=True, text=True)
    same(status.returncode, 0, f"the exit code of `zooid link status`, which says {status.stdout} {status.stderr}")
    require("whole tree" not in second.log(), f"it does not go on where the first one was: {second.log_tail()}")
    note(equal(world.source, world.target))


def test_transactions_span_two_topics(world):
    """Transactions whose nodes are in two topics are whole again in Apache ZooKeeper."""
    java = new_ensemble("j", os.path.join(world.folder, "java"))
    java.start()
    client = superuser(world.source)
    for path in ("/app", "/jobs"):
        client.create(path)
    folder = os.path.join(world.folder, "two")
    links = (brokers.to_kafka(folder, world.source, world.cluster.address, "--map", "/app=app", "--map", "/jobs=jobs"),
             brokers.from_kafka(folder, world.cluster.address, java, "--topic", "app,jobs"))
    eventually(lambda: java.members[0].mode(), "the server of Java serves")
    world.reaches(java, "/jobs", *links)
    # A full sync copies nodes without their transactions.
    eventually(lambda: "full sync complete" in links[1].log(), lambda: f"the first copy ends: {links[1].log_tail()}")
    for number in range(SHARED):
        client.call(wire.MULTI, wire.multi([
            (wire.SET, wire.set_data("/app", b"%d" % number)),
            (wire.CREATE, wire.create(f"/app/{number}")),
            (wire.CREATE, wire.create(f"/jobs/{number}"))]))
    client.close()
    world.reaches(java, f"/jobs/{SHARED - 1}", *links)
    told = [equal(world.source, java, top) for top in ("/app", "/jobs")]
    client = superuser(java)
    for number in range(SHARED):
        app, jobs = (client.exists(f"/{top}/{number}")["czxid"] for top in ("app", "jobs"))
        same(app, jobs, f"the transaction of /app/{number} and /jobs/{number}")
    client.close()
    for link in links:
        same(link.stop(), 0, f"the exit code of {link}")
    java.end()
    note(" and ".join(told))


def test_two_way_mirror(world):
    """Two ensembles mirror the same subtree to each other, and no change comes back; `--map` and `--acl` count."""
    ensembles = [measure.server(world.folder, name) for name in ("east", "west")]
    links: list[brokers.Link] = []
    for (one, other), name in zip((ensembles, ensembles[::-1]), ("east", "west")):
        client = superuser(one)
        client.create("/both")
        client.close()
        folder = os.path.join(world.folder, f"from-{name}")
        links.append(brokers.to_kafka(folder, one, world.cluster.address, "--map", f"/both={name}"))
        links.append(brokers.from_kafka(folder, world.cluster.address, other, "--topic", name))
    links.append(brokers.from_kafka(os.path.join(world.folder, "readers"), world.cluster.address, ensembles[1], "--topic", "east",
                                    "--name", "readers", "--map", "/both=/copy", "--acl", "world:anyone:r"))
    for link in links[1::2]:
        eventually(lambda: "full sync complete" in link.log(), lambda: f"the first copy ends: {link.log_tail()}")
    clients = [superuser(ensemble) for ensemble in ensembles]
    # What would come back is before the next turn's node in its topic.
    for turn in range(4):
        clients[turn % 2].create(f"/both/{turn}")
        clients[turn % 2].set(f"/both/{turn}", b"once")
        clients[turn % 2].create(f"/both/{turn}/done")
        world.reaches(ensembles[1 - turn % 2], f"/both/{turn}/done", *links)
    same([client.exists(f"/both/{turn}")["version"] for client in clients for turn in range(4)], [1] * 8, "the versions")
    world.reaches(ensembles[1], "/copy/2", *links)
    same(tree(ensembles[1], "/copy/2")[""][1], [(1, "world", "anyone")], "the ACL of the copy")
    told = equal(*ensembles, "/both")
    for link in links:
        link.kill()
    for ensemble in ensembles:
        ensemble.end()
    note(told)


def test_rules_counters_and_conflicts_travel_through_a_topic(world):
    source, target = (measure.server(world.folder, name) for name in ("protected", "protected-copy"))
    here, there = superuser(source), superuser(target)

    def protect(path):
        done = zooid("subtree-acl", "set", path, "ip:192.0.2.1:cdrwa", "--data-dir", source.members[0].data)
        assert done.returncode == 0, done.stderr

    for path in ("/app", "/app/first", "/app/local", "/app/unseen", "/app/plain", "/app/0412345678"):
        here.create(path)
    protect("/app/first")
    folder = os.path.join(world.folder, "with-rules")
    to = brokers.to_kafka(folder, source, world.cluster.address, "--map", "/app=protected")
    back = brokers.from_kafka(folder, world.cluster.address, target, "--topic", "protected")
    eventually(lambda: "full sync complete" in back.log(), back.log_tail)
    for path in ("/app/local", "/app/unseen"):
        there.set(path, b"theirs")
    protect("/app/second")
    for path in ("/app/0498765432", "/app/second"):
        here.create(path)
    world.reaches(target, "/app/second", to, back)
    for path in ("/app/first", "/app/second"):
        with pytest.raises(wire.Refused):
            target.members[0].client().get(path)
    back.stop()
    for path in ("/app/unseen", "/app/plain"):
        here.set(path, b"ours")
    # A new producer has not seen the counter of this name's parent.
    to.stop()
    to.start()
    here.set("/app/0412345678", b"ours")
    back.start()
    eventually(lambda: "resuming from the checkpoint" in back.log(), back.log_tail)
    here.set("/app/local", b"ours")
    here.create("/app/end")
    world.reaches(target, "/app/end", to, back)
    assert [there.get(f"/app/{name}") for name in ("local", "unseen", "plain")] == [b"theirs", b"theirs", b"ours"]
    assert there.create("/app/n-", flags=wire.SEQUENTIAL) == "/app/n-0000000008"
    for link in (to, back):
        link.kill()
    for ensemble in (source, target):
        ensemble.end()


def test_operational_accidents(world):
    """A topic that limits timestamps gets a backlog, unreadable nodes are counted, and a wiped source is not replicated.
    Meanwhile, another link works without the DescribeConfigs permission, and creates its deleted topic again, which
    a running from-kafka then reads."""
    source, target = (measure.server(world.folder, name) for name in ("wiped", "standby"))
    here, there = superuser(source), superuser(target)
    here.create("/app")
    here.create("/app/closed", acl=[(31, "ip", "192.0.2.1")])
    for path in ("/app", "/app/closed"):
        there.create(path)
    orphan = brokers.to_kafka(os.path.join(world.folder, "orphan"), world.source, world.cluster.address, "--map", "/writer0=orphan",
                              "--map", f"/writer0={secure.RESTRICTED}")
    eventually(lambda: orphan.log().count("sent the whole tree") == 2, lambda: f"both topics are written: {orphan.log_tail()}")
    require("no DescribeConfigs permission" in orphan.log(), orphan.log_tail())
    follower = brokers.from_kafka(os.path.join(world.folder, "orphan"), world.cluster.address, target, "--topic", "orphan", *CHURN)
    eventually(lambda: "full sync complete" in follower.log(), lambda: f"the topic is read: {follower.log_tail()}")
    world.cluster.delete_topic("orphan")
    folder = os.path.join(world.folder, "accidents")
    to = brokers.Link(folder, "to-kafka", "--from", admin_addresses(source), "--kafka", world.cluster.address, "--map", "/app=accidents",
                      "--topic-config", f"message.timestamp.before.max.ms={MAX_AGE_MS}")
    back = brokers.from_kafka(folder, world.cluster.address, target, "--topic", "accidents", "--conflicts", "overwrite")
    eventually(lambda: "full sync complete" in back.log(), lambda: f"the first sync ends: {back.log_tail()}")

    def status() -> dict[str, Any]:
        done = subprocess.run([ZOOID, "link", "status", "--json", "--to", target.connect_string], capture_output=True, text=True)
        return dict(json.loads(done.stdout)["links"][0])
    require(there.exists("/app/closed"), "the target keeps a node that to-kafka may not read")
    same(status().get("unreadable"), 1, "the unreadable nodes")
    here.delete("/app/closed")
    eventually(lambda: status()["state"] == "runs", lambda: f"nothing is unreadable any more: {status()}")

    same(to.stop(), 0, "the exit code")
    here.create("/app/backlog")
    created = here.exists("/app/backlog")["ctime"]
    eventually(lambda: time.time() * 1000 > created + MAX_AGE_MS, "the change is too old for the topic")
    to.start()
    world.reaches(target, "/app/backlog", to, back)

    source.members[0].kill()
    source.members[0].wipe()
    source.start()
    for reason in ("not the link's source ensemble", "the topic accidents holds the ensemble"):
        eventually(lambda: to.process.poll() is not None, lambda: f"to-kafka exits: {to.log_tail()}")
        require(to.process.returncode == 1 and reason in to.log(), to.log_tail())
        to.kill()
        to.start()
    to.kill()
    same(sorted(tree(target, "/app")), ["", "/backlog"], "the standby")
    eventually(lambda: orphan.log().count("sent the whole tree") >= 3, lambda: f"the topic is written again: {orphan.log_tail()}")
    # Either the producer or the periodic check notices the deletion first, and each logs its own reason.
    same(orphan.log().count('created the topic topic="orphan"'), 2, "the creations of the topic")
    client = superuser(world.source)
    client.create("/writer0/after-the-deletion")
    client.close()
    world.reaches(target, "/writer0/after-the-deletion", orphan, follower)
    for link in (orphan, follower):
        link.kill()
    subprocess.run([ZOOID, "link", "promote", "--name", "accidents", "--to", target.connect_string, "--auth", f"digest:super:{PASSWORD}", "--force"],
                   check=True, capture_output=True)
    same(back.process.wait(DEADLINE_S), 0, "the exit code of from-kafka after a promotion")
    back.kill()
    for ensemble in (source, target):
        ensemble.end()


def test_clone_and_rollback_need_consent(world):
    """to-kafka rejects a clone of its source, and from-kafka a rollback, until each is started with the option that it names."""
    source, target = (measure.server(world.folder, name) for name in ("production", "reserve"))
    here = superuser(source)
    here.create("/app", b"old")
    folder = os.path.join(world.folder, "cut")
    to = brokers.to_kafka(folder, source, world.cluster.address, "--map", "/app=cut")
    back = brokers.from_kafka(folder, world.cluster.address, target, "--topic", "cut")
    world.reaches(target, "/app", to, back)
    here.create("/app/kept")
    point = here.exists("/app/kept")["czxid"]
    here.create("/app/newer")
    world.reaches(target, "/app/newer", to, back)
    same(to.stop(), 0, "the exit code")
    source.members[0].stop()
    staging, archive = new_ensemble("z", os.path.join(world.folder, "staging")), os.path.join(folder, "archive")
    shutil.rmtree(staging.members[0].data, ignore_errors=True)
    for words in (["backup", "--data-dir", source.members[0].data], ["restore", "--at", hex(point), "--data-dir", staging.members[0].data]):
        subprocess.run([ZOOID, *words, "--backup", archive], check=True, capture_output=True)
    staging.start()
    to.words[to.words.index("--from") + 1] = admin_addresses(staging)
    to.start()
    for link, advice in ((to, f"--previous-source {admin_addresses(source)}"), (back, "--allow-deletes 1")):
        eventually(lambda: link.process.poll() is not None, lambda: f"{link} exits: {link.log_tail()}")
        require(link.process.returncode == 1 and advice in link.log(), link.log_tail())
        same(sorted(tree(target, "/app")), ["", "/kept", "/newer"], "the standby")
        link.kill()
        link.words += advice.split()
        link.start()
    eventually(lambda: sorted(tree(target, "/app")) == ["", "/kept"], lambda: f"the standby is rolled back: {back.log_tail()}")
    for link in (to, back):
        link.kill()
    for ensemble in (staging, target):
        ensemble.end()


def test_tls_and_logins(world):
    """Both links get into brokers that want TLS and a certificate or a password."""
    tls, sasl = (f"127.0.0.1:{port}" for port in (world.cluster.brokers[0].secure.tls, world.cluster.brokers[0].secure.sasl))
    trust = ["--kafka-ca", os.path.join(world.cluster.certificates, "ca.pem")]
    file = Path(world.folder, "password")
    file.write_text(secure.PASSWORD + "\r\n", encoding="utf-8-sig")
    ways = {"certificate": [tls, *trust, "--kafka-cert", os.path.join(world.cluster.certificates, f"{secure.USER}.pem")]}
    for mechanism in ("plain", *secure.MECHANISMS):
        ways[mechanism] = [sasl, *trust, "--kafka-user", secure.USER, "--kafka-password-file", str(file), "--kafka-sasl", mechanism]
    properties = Path(world.folder, "kafka.conf")
    properties.write_text(f"security.protocol=SASL_SSL\nsasl.mechanisms=SCRAM-SHA-256\nsasl.username={secure.USER}\n"
                          f"sasl.password={secure.PASSWORD}\n", encoding="utf-8")
    ways["properties"] = [sasl, "--kafka-config-file", str(properties), "-X", f"ssl.ca.location={trust[1]}", "-X", "group.id=allowed"]
    links = {}
    client = superuser(world.source)
    for name, (kafka, *words) in ways.items():
        folder = os.path.join(world.folder, name)
        client.create(f"/{name}")
        links[name] = (brokers.to_kafka(folder, world.source, kafka, "--map", f"/{name}={name}", *words),
                       brokers.from_kafka(folder, kafka, world.target, "--topic", name, "--map", f"/{name}=/by-{name}", *words))
        client.create(f"/{name}/node")
    client.close()
    for name, both in links.items():
        world.reaches(world.target, f"/by-{name}/node", *both)
        for link in both:
            same(link.stop(), 0, f"the exit code of {link} by {name}")
    note(", ".join(ways))


@pytest.mark.full
def test_links_survive_a_broker_that_rejects_them(world):
    """Both links wait for the partitions of that broker, and continue once the other broker leads them."""
    good, bad = world.cluster.brokers
    folder, password = os.path.join(world.folder, "rejected"), Path(world.folder, "own-password")
    password.write_text(secure.PASSWORD, encoding="utf-8")
    kafka = [f"127.0.0.1:{bad.secure.sasl},127.0.0.1:{good.secure.sasl}", "--kafka-ca", os.path.join(world.cluster.certificates, "ca.pem"),
             "--kafka-user", good.secure.own_user, "--kafka-password-file", str(password), "--kafka-sasl", "plain"]
    client = superuser(world.source)
    client.create("/rejected")
    client.create("/rejected/node")
    client.close()
    # The rejecting broker may be the controller, so a link without a login creates the topic.
    topic = ("--map", "/rejected=rejected", "--replication", "2")
    creator = brokers.to_kafka(os.path.join(folder, "creator"), world.source, world.cluster.address, *topic)
    eventually(lambda: world.cluster.codecs("rejected"), lambda: f"the topic has messages: {creator.log_tail()}")
    creator.stop()
    links = (brokers.to_kafka(folder, world.source, *kafka, *topic),
             brokers.from_kafka(folder, kafka[0], world.target, *kafka[1:], "--topic", "rejected", "--map", "/rejected=/by-rejected"))
    for link in links:
        eventually(lambda: link.alive() and "check --kafka-user" in link.log(), lambda: f"{link} names the cause: {link.log_tail()}")
    bad.stop()
    world.reaches(world.target, "/by-rejected/node", *links)
    for link in links:
        same(link.stop(), 0, f"the exit code of {link}")
    world.cluster.forget(bad)
    bad.start()
    world.cluster.serve()


def test_misconfigured_link_gives_advice(world):
    """A link that does not get in says why, and which option helps."""
    broker = world.cluster.brokers[0]
    plain, tls, sasl = (f"127.0.0.1:{port}" for port in (broker.port, broker.secure.tls, broker.secure.sasl))
    trust = ["--kafka-ca", os.path.join(world.cluster.certificates, "ca.pem")]
    stranger = secure.authority(os.path.join(world.folder, "stranger"))
    file = Path(world.folder, "wrong")
    file.write_text("wrong")
    login = ["--kafka-user", secure.USER, "--kafka-password-file", str(file)]
    # The last item is whether the link exits. It retries after a failure that a restarting broker can also cause. Without a
    # certificate, the client may see either the broker's TLS alert or only the disconnect.
    cases = {
        "wrong password": ([sasl, *trust, *login], "check --kafka-user", True),
        "no password": ([sasl, *trust], "pass --kafka-user", False),
        "a password where none is asked for": ([plain, *login], "omit --kafka-user", True),
        "another authority": ([sasl, "--kafka-ca", os.path.join(stranger, "ca.pem"), *login], "with --kafka-ca", True),
        "the system's authorities": ([sasl, "--kafka-tls", *login], "with --kafka-ca", True),
        "another host name": ([sasl.replace("127.0.0.1", "localhost"), *trust, *login], "use a host name", True),
        "no certificate": ([tls, *trust], "with --kafka-cert", None),
        "no TLS": ([tls], "pass --kafka-tls", False),
        "TLS where there is none": ([plain, *trust], "omit --kafka-tls", False),
        "an unknown property": ([plain, "-X", "lingr.ms=5"], "unknown property lingr.ms", True),
        "fewer acknowledgements": ([plain, "-X", "acks=1"], "would weaken", True),
        "a property against a flag": ([tls, *trust, "-X", "security.protocol=plaintext"], "conflicts with", True),
        "an invalid topic setting": ([plain, "--topic-config", "segment.bytes=many"], "check --topic-config", True),
    }
    links = {name: brokers.to_kafka(os.path.join(world.folder, name), world.source, *words, "--map", "/=refused")
             for name, (words, _, _) in cases.items()}
    for name, link in links.items():
        _, advice, exits = cases[name]
        eventually(lambda: advice in link.log() or link.ended(), lambda: f"{name}: the link says {advice}: {link.log()}")
        note(f"{name}: {link.log().strip()}")
        require(advice in link.log(), f"{name}: it does not say {advice}: {link.log()}")
        if exits:
            same(link.process.wait(DEADLINE_S), 1, f"{name}: the exit code")
        elif exits is not None:
            link.alive()
        link.kill()
    note(f"{len(cases)} mistakes")


def test_compression(world):
    """from-kafka reads every codec, whether the broker or to-kafka has compressed the messages."""
    ways = {codec: ["--topic-config", f"compression.type={codec}"] for codec in CODECS}
    ways["producer"] = ["-X", "compression.type=zstd"]
    client = superuser(world.source)
    links = []
    for name, words in ways.items():
        client.create(f"/codec-{name}", b"compressible" * 1000)
        links.append(brokers.to_kafka(os.path.join(world.folder, f"codec-{name}"), world.source, world.cluster.address,
                                      "--map", f"/codec-{name}=codec-{name}", "--partitions", "1", *words))
    client.close()
    target = measure.server(world.folder, "decompressed")
    links.append(brokers.from_kafka(os.path.join(world.folder, "codecs"), world.cluster.address, target,
                                    "--topic", ",".join(f"codec-{name}" for name in ways)))
    for name in ways:
        world.reaches(target, f"/codec-{name}", *links)
        equal(world.source, target, f"/codec-{name}")
        require(CODECS.get(name, CODECS["zstd"]) in world.cluster.codecs(f"codec-{name}"), f"{name}: no batch has that codec")
    for link in links:
        link.kill()
    target.end()
    note(", ".join(ways))


def test_source_that_lost_writes_does_not_roll_back_the_target(world):
    """The source continues from an old disk image in the next epoch, so only the source itself can report the loss."""
    folder = os.path.join(world.folder, "lossy")
    source, target = new_ensemble("z", os.path.join(folder, "source")), measure.server(folder, "target")
    member, image = source.members[0], os.path.join(folder, "image")
    member.settings["standaloneEnabled"] = "false"
    client = source.begin().client()
    client.create("/app")
    to = brokers.to_kafka(folder, source, world.cluster.address, "--map", "/app=lossy", "--partitions", "1")
    back = brokers.from_kafka(folder, world.cluster.address, target, "--topic", "lossy")
    world.reaches(target, "/app", to, back)
    member.pause()
    shutil.copytree(member.data, image)
    member.resume()
    client.create("/app/lost")
    world.reaches(target, "/app/lost", to, back)
    member.kill()
    shutil.rmtree(member.data)
    os.rename(image, member.data)
    source.begin()
    standby = superuser(target)
    eventually(lambda: back.ended() or not standby.exists("/app/lost"), lambda: f"the loss is noticed: {to.log_tail()}")
    require(standby.exists("/app/lost"), "the only copy of the write was deleted")
    require("--allow-deletes 1" in back.log(), back.log_tail())
    for process in (to, back, member, *target.members):
        process.kill()


def test_compacted_topic_is_replayed(world):
    """What compaction has left of the topic makes the same tree in an empty ensemble."""
    client = superuser(world.source)
    for number in range(300):
        path = f"/large{number % 10}"
        if number < 10:
            client.create(path)
        client.set(path, bytes([number % 256]) * 16384)
    client.create(LAST)
    client.close()
    eventually(lambda: world.cluster.cleaned(TOPIC), "the topic is compacted")
    empty = new_ensemble("z", os.path.join(world.folder, "empty"))
    empty.start()
    eventually(lambda: empty.members[0].mode(), "the server serves")
    folder = os.path.join(world.folder, "replay")
    link = brokers.from_kafka(folder, world.cluster.address, empty, "--topic", TOPIC, *CHURN)
    world.reaches(empty, LAST)
    told = becomes_equal(world.source, empty, link)
    same(link.stop(), 0, "the exit code of a link that was stopped")
    empty.end()
    note(told)


test_compacted_topic_is_replayed.__test__ = IS_COMPACTED
