"""A waiting member reports its reason, and the advice for each reason ends the wait."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.freezer import frozen
from harness.hosts.deployment import CONFIG, DATA, srvr
from harness.hosts.profile import PLAIN, REFERENCE, WRITABLE
from harness.server import REPO
from harness.volumes import Image

pytestmark = pytest.mark.namespaces(freezes=True)

CASES = {}
"""By reason: a function that causes the wait, and follows the advice."""
PROFILES = {"ignored_members": WRITABLE}
"""The reasons whose case needs another profile than the reference."""


def case(function):
    CASES[function.__name__] = function
    return function


@pytest.fixture
def d(request, machines):
    """The files of three members, which have never run, and a spare host. The parameter is a profile."""
    d = machines(4, getattr(request, "param", REFERENCE))
    d.members = d.install(3)
    return d


def reason_of(host):
    report = srvr((host.ip, host.deployment.port), host.deployment.tls(), b"srvr zooid\n").get("Report", "{}")
    return json.loads(report).get("wait", {}).get("reason", {}).get("name")


def advice(host, reason, text):
    """Waits for the reason, and returns the next step of the finding with this text. The log and `doctor` have it too."""
    def found():
        report = json.loads(host.zooid("status", "-c", CONFIG, "--json", check=False).stdout)
        return [one["advice"] for one in report["warnings"] if re.search(text, one["text"])]

    eventually(lambda: reason_of(host) == reason, lambda: f"{reason}, not {reason_of(host)}: {host.log_tail()}")
    eventually(lambda: re.search(f"does not serve reason=.*{text}.* next_step=", host.log()), host.log_tail)
    assert re.search(text, " ".join(host.zooid("doctor", "-c", CONFIG, check=False).stdout.split()))
    return eventually(found, lambda: host.zooid("status", "-c", CONFIG, check=False).stdout)[0]


def start(*hosts):
    for host in hosts:
        host.start()


def stop(*hosts):
    for host in hosts:
        host.stop()


def start_named(d, advice):
    """Starts the servers that the first sentence names."""
    assert advice.startswith("start server."), advice
    start(*(d.hosts[int(sid)] for sid in re.findall(r"server\.(\d)", advice.partition(". ")[0])))


def command(advice, name):
    return shlex.split(re.search(f"`zooid ({name} [^`]*)`", advice)[1].replace("-c zoo.cfg", f"-c {CONFIG}"))


def serve_with_data(d, *hosts):
    start(*hosts or d.members)
    d.wait_ready()
    d.running()[0].request("create", "/app")
    for host in d.running():
        eventually(lambda: "app" in host.request("ls", "/").stdout, "the write arrives")


def join(d, host, *options):
    printed = d.zooid("member", "add", host.name, *options).stdout
    return shlex.split(re.search("zooid (serve .*)", printed)[1])


def rejoin(d, host):
    """Adds a former member, and follows the advice of the join that its data prevents."""
    words = join(d, host)
    host.zooid(*command(host.zooid(*words, "--no-start", check=False).stderr, "reset"))
    host.zooid(*words, "--no-start")
    host.start()


def empty(*hosts):
    for host in hosts:
        shutil.rmtree(host.data / "version-2", ignore_errors=True)
        (host.data / "initialize").unlink(missing_ok=True)


@case
def unreachable(d):
    first, *others = d.members
    serve_with_data(d)
    stop(*others)
    step = advice(first, "unreachable", r"cannot reach server\.2 .*refused.* and server\.3 .*refused")
    assert "initialize" not in step and "reset" not in step and f"-c {CONFIG} " in step
    first.stop()
    plan = first.zooid(*command(step, "recover"), check=False).stdout
    first.zooid(*shlex.split(re.search("zooid (recover .* --yes)", plan)[1]))
    first.start()


@case
def loopback(d):
    for host in d.members:
        host.configure({f"server.{host.sid}": "127.0.0.1:2888:3888"})
    start(*d.members)
    steps = [advice(host, "loopback", r"only on 127\.0\.0\.1") for host in d.members]
    for host, step in zip(d.members, steps):
        host.stop()
        assert step.startswith("name its host in that line")
        host.configure({f"server.{host.sid}": f"{host.name}:2888:3888"})
        host.start()


@case
def removed(d):
    former = d.members[2]
    serve_with_data(d)
    former.stop()
    d.wait_ready()
    d.zooid("member", "remove", former.sid)
    former.start()
    eventually(lambda: reason_of(former) == "removed", former.log_tail)
    eventually(lambda: re.search("reason=.*not in the ensemble's membership.*`zooid reset ", former.log()), former.log_tail)
    # The ensemble itself is healthy, so this is a note.
    for tool in "status", "doctor":
        printed = " ".join(former.zooid(tool, "-c", CONFIG, check=False).stdout.split())
        assert "server.3 (zk3:" in printed and "was removed from the membership" in printed, printed
    former.stop()
    rejoin(d, former)


@case
def quorum_port(d):
    def rule(action):
        subprocess.check_call([*first.network.prefix, "ip", "rule", action, "ipproto", "tcp", "dport", "2888", "prohibit"])

    first, *others = d.members
    serve_with_data(d, *others)
    rule("add")
    first.start()
    assert "firewall" in advice(first, "quorum_port", "cannot connect to the quorum port of server")
    rule("del")


@case
def absent_founder(d):
    empty(*d.members)
    for host in d.members:
        host.configure({"db.autocreate": None})
    start(*d.members[:2])
    for host, step in [(host, advice(host, "absent_founder", r"without server\.3 .*refused")) for host in d.running()]:
        assert "reset" not in step
        host.stop()
        (host.data / re.search("create the file `(.*?)`", step)[1]).touch()
        host.start()


@case
def uninitialised(d):
    empty(*d.members)
    start(*d.members)
    steps = [advice(host, "uninitialised", "db.autocreate=false") for host in d.members]
    stop(*d.members)
    for host, step in zip(d.members, steps):
        (host.data / re.search("create the file `(.*?)`", step)[1]).touch()
        host.start()


@case
def absent_copy(d):
    first, second, _ = d.members
    serve_with_data(d)
    stop(*d.members)
    empty(first)
    start(first, second)
    start_named(d, advice(first, "absent_copy", r"waiting for server\.3 .*refused.*only copy"))


@case
def missing_commit(d):
    first = d.members[0]
    serve_with_data(d)
    stop(*d.members)
    for host in d.members:
        for log in host.data.glob("version-2/log.*"):
            log.rename(host.conf / log.name)
    start(*d.members)
    assert advice(first, "missing_commit", "no voter has the committed writes").startswith("put a member's missing")
    first.stop()
    for log in first.conf.glob("log.*"):
        log.rename(first.data / "version-2" / log.name)
    first.start()


@case
def missing_log(d):
    serve_with_data(d)
    stop(*d.members)
    for host in d.members:
        # Apache ZooKeeper has no record.
        (host.data / "version-2/zooid-record").unlink()
        (host.data / "log/version-2").mkdir(parents=True)
        for log in host.data.glob("version-2/log.*"):
            log.rename(host.data / "log/version-2" / log.name)
    start(*d.members)
    assert advice(d.members[0], "missing_log", "no voter has a transaction log").startswith("set dataLogDir")
    stop(*d.members)
    for host in d.members:
        host.configure({"dataLogDir": f"{DATA}/log"})
    start(*d.members)
    d.wait_ready()
    assert "app" in d.members[0].request("ls", "/").stdout


@case
def nested_database(d):
    first, *others = d.members
    serve_with_data(d)
    stop(*d.members)
    empty(*others)
    shutil.copytree(first.data, Path(first.folder, "nested"))
    empty(first)
    Path(first.folder, "nested").rename(first.data / "data")
    start(*d.members)
    assert "set dataDir" in advice(first, "nested_database", "a subdirectory holds a database")
    assert "zooid reset" not in first.zooid("status", "-c", CONFIG, check=False).stdout
    first.stop()
    first.configure({"dataDir": re.search(r"set dataDir=(\S+)", first.log())[1]})
    first.start()


@case
def foreign(d):
    first = d.members[0]
    serve_with_data(d)
    first.stop()
    first.start(["zooid", "serve", "--data-dir", DATA])
    eventually(lambda: first.alive() and d.zooid("create", "/alone", "--server", "zk1:2181", check=False).returncode == 0, first.log_tail)
    first.stop()
    d.hosts[2].request("create", "/together")
    first.start()
    step = advice(first, "foreign", "belongs to another history")
    first.stop()
    first.zooid(*command(step, "reset"))
    first.start()


@case
def ignored_members(d):
    first, *others = d.members
    # The first member was the only voter, until an edit of the dynamic file made three.
    for host in d.members:
        host.configure({f"server.{one.sid}": f"{one.name}:2888:3888:observer" for one in others})
    original = (first.conf / "zoo.cfg").read_text()
    serve_with_data(d)
    stop(*d.members)
    for host in d.members:
        (dynamic,) = host.conf.glob("zoo.cfg.dynamic.*")
        dynamic.write_text(dynamic.read_text().replace("observer", "participant"))
    start(*d.members)
    d.wait_ready()
    stop(*d.members)
    first.install("zoo.cfg", original)
    first.start()
    step = advice(first, "ignored_members", "ignores the configured members")
    first.stop()
    for file in first.data.glob(re.search("move `(.*?)` out", step)[1]):
        file.unlink()
    first.start()


@case
def disk(d):
    first, *others = d.members
    files = {path.name: path.read_bytes() for path in first.data.iterdir()}
    volume = Image(str(first.data), "ext4")
    for name, content in files.items():
        (first.data / name).write_bytes(content)
    serve_with_data(d)
    with frozen(volume.path):
        # It must store the next epoch before it can join.
        stop(*others)
        start(*others)
        assert "check the disks" in advice(first, "disk", "waits for a write to its disk")


@case
def cannot_follow(d):
    serve_with_data(d)
    observer = d.hosts[4]
    observer.zooid(*join(d, observer, "--observer"), "--no-start")
    observer.start()
    eventually(lambda: "zk4:2888:3888:observer" in d.hosts[3].request("get", "/zookeeper/config").stdout, "zk4 observes")
    observer.stop()
    # As if the voters had been restored from older files.
    (observer.data / "version-2/acceptedEpoch").write_text("20")
    observer.start()
    step = advice(observer, "cannot_follow", r"keeps failing to join its leader, server\.\d .*accepted epoch 20")
    observer.stop()
    observer.zooid(*command(step, "reset"))
    observer.start()


@case
def electing(d):
    # Empty members give an absent voter one tick.
    for host in d.members[:2]:
        host.configure({"tickTime": 6000})
        host.start()
    eventually(lambda: reason_of(d.members[0]) == "electing", d.members[0].log_tail)


def test_every_reason_has_a_case():
    variants = re.search(r"enum WaitReason \{(.*?)\n\}", Path(REPO, "crates/health/src/reports/wait.rs").read_text(), re.S)[1]
    names = {re.sub("(?<=.)(?=[A-Z])", "_", name).lower() for name in re.findall(r"^    ([A-Z]\w+)", variants, re.MULTILINE)}
    assert names - {"unknown"} == set(CASES)


@pytest.mark.parametrize(
    "reason, d",
    [pytest.param(it, PROFILES.get(it, REFERENCE), marks=[] if it == "unreachable" else pytest.mark.full) for it in CASES]
    + [pytest.param("unreachable", PLAIN, marks=pytest.mark.full)],
    indirect=["d"],
    ids=str,
)
def test_the_advice_ends_the_wait(d, reason):
    CASES[reason](d)
    assert d.running()
    d.wait_ready()
    d.running()[0].request("create", "/served")


@pytest.mark.full
@pytest.mark.parametrize("d", [PLAIN], indirect=True, ids=str)
def test_a_former_holder_of_a_server_id_is_pointed_to_the_logs(d):
    """With TLS, it learns the membership and exits."""
    first, former, _ = d.members
    serve_with_data(d)
    former.stop()
    first.zooid("member", "remove", "2", "-c", CONFIG)
    d.hosts[4].zooid(*join(d, d.hosts[4], "--id", "2"), "--no-start")
    d.hosts[4].start()
    eventually(lambda: "zk4:2888:3888:participant" in d.hosts[3].request("get", "/zookeeper/config").stdout, "zk4 votes")
    former.start()
    assert "server ID (myid)" in advice(former, "unreachable", r"server\.1 \(its port accepts connections")
    assert "two servers share that server ID" in first.log()
    report = json.loads(d.zooid("status", "zk1,zk2,zk3,zk4", "--context", "ensemble", "--json", check=False).stdout)
    assert "different servers have the server ID 2" in [one["text"] for one in report["warnings"]]
    former.stop()
    rejoin(d, former)
    d.wait_ready()
