"""`zooid restore` and `zooid recover` with members of Apache ZooKeeper: new ensembles out of old data, and nodes that come
back while clients work."""

import json
import os
import re
import shutil
import subprocess

import pytest

from harness import wire
from harness.ensemble import SETTINGS, Ensemble
from harness.expect import DEADLINE_S, eventually, note, require, same
from harness.server import ZOOID, Server

pytestmark = pytest.mark.java


def zooid(*words: str, code: int = 0) -> str:
    """Runs a command, which must end with the code; what it said."""
    done = subprocess.run([ZOOID, *words], capture_output=True, text=True, check=False,
                          stdin=subprocess.DEVNULL, timeout=DEADLINE_S)
    said = done.stdout + done.stderr
    require(done.returncode == code, lambda: f"zooid {' '.join(words)}: exit code {done.returncode}: {said}")
    return said


def put(member: Server, *paths: str) -> int:
    """Creates nodes that hold their own path; the zxid of the last one."""
    client = member.client()
    reply = None
    for path in paths:
        reply = client.call(wire.CREATE, wire.create(path, path.encode()))
    client.close()
    return int(reply.zxid) if reply else 0


def holds(member: Server, there: str, missing: str) -> None:
    client = member.client()
    client.sync()
    same(client.get(there), there.encode())
    require(client.exists(missing) is None, lambda: f"{missing} is there")
    client.close()


@pytest.mark.parametrize("kinds", ["jzj", pytest.param("jzjzj", marks=pytest.mark.slow)])
def test_restore_into_a_larger_ensemble(kinds, folder):
    """One server becomes several; each is restored by itself, before any starts."""
    old = Server(os.path.join(folder, "old"), "j", SETTINGS, sid=1)
    place = os.path.join(folder, "backup")
    old.start()
    eventually(lambda: old.mode() == "standalone", "a server alone")
    # This session is still open at the restore point.
    holder = old.client()
    holder.create("/lock", flags=wire.EPHEMERAL)
    then = put(old, "/a", "/a/b", "/c")
    holder.close()
    put(old, "/later")
    old.stop()
    zooid("backup", "--backup", place, "--data-dir", old.data)
    new = Ensemble(kinds, os.path.join(folder, "new"))
    for member in new.members:
        with open(member.config, "w") as file:
            file.write(f"dataDir={member.data}\nclientPort={member.port}\nclientPortAddress={member.host}\n")
            file.writelines(other.line() + "\n" for other in new.members)
    # A second restore of a directory takes a higher epoch, so this must be the member that is to lead.
    snapshot_alone(place, new.members[-1], folder)
    for member in new.members:
        zooid("restore", "--backup", place, "--at", f"0x{then:x}", "-c", member.config, "--myid", str(member.sid))
    new.begin()
    for member in new.members:
        holds(member, "/a/b", "/later")
        holds(member, "/c", "/lock")
        listed = member.read("/zookeeper/config").decode()
        same(len(re.findall(r"^server\.\d+=", listed, re.M)), len(kinds))
        require(str(member.quorum_port) in listed, lambda listed=listed: f"not the new list: {listed}")
    client = new.members[0].client()
    client.delete("/a/b")
    client.delete("/a")
    client.close()
    said = zooid("restore", "--backup", place, "--into", f"127.0.0.1:{new.members[0].port}", "--path", "/a")
    require("2 nodes created, 0 changed, 0 removed" in said, said)
    for member in new.members:
        holds(member, "/a/b", "/later")
    for member in new.members:
        member.stop()
    note(f"{len(kinds)} members")


def snapshot_alone(place: str, member: Server, folder: str) -> None:
    """A copy of what was restored from a snapshot, without any log, is whole: `zooid recover` takes it."""
    listed = json.loads(zooid("backup", "list", "--json", "--backup", place))
    first = listed["timelines"][0]["restorable"][0]["from_zxid"]
    zooid("restore", "--backup", place, "--at", first, "-c", member.config, "--myid", str(member.sid))
    copy = os.path.join(folder, "copy")
    shutil.copytree(member.data, copy)
    require(not [name for name in os.listdir(os.path.join(copy, "version-2")) if name.startswith("log.")], "there is a log")
    said = zooid("recover", copy)
    require(f"server.{member.sid} has the latest data" in said, said)
    # A log that is missing for another reason may hold what came later.
    os.remove(os.path.join(copy, "zooid-restored"))
    require("has snapshots and no log" in " ".join(zooid("recover", copy, code=1).split()), "a missing log is not named")


@pytest.mark.slow
@pytest.mark.parametrize("kinds", ["jjj"])
def test_restore_into_a_running_ensemble(kinds, folder):
    """Into a running ensemble, from the data directory of a member that runs."""
    ensemble = Ensemble(kinds, os.path.join(folder, "live"))
    ensemble.begin()
    names = [f"/app/{number}" for number in range(50)]
    last = put(ensemble.members[0], "/app", *names, "/beside")
    client = ensemble.members[1].client()
    for name in names:
        client.delete(name)
    client.delete("/app")
    client.delete("/beside")
    client.sync()
    client.close()
    source = ("--data-dir", ensemble.members[-1].data, "--at", f"0x{last:x}")
    into = ("--into", ",".join(f"127.0.0.1:{member.port}" for member in ensemble.members), "--path", "/app")
    said = zooid("restore", *source, *into)
    require("51 nodes created, 0 changed, 0 removed" in said, said)
    for member in ensemble.members:
        holds(member, names[-1], "/beside")
    said = zooid("restore", *source, *into)
    require("nothing differs" in said, said)
    for member in ensemble.members:
        member.stop()
    note("51 nodes")


@pytest.mark.parametrize("kinds", ["jjj", pytest.param("zjz", marks=pytest.mark.slow)])
def test_recover_a_lost_quorum(kinds, folder):
    """One of three goes on with two new ones; a lost one comes back with data that nobody else has, and takes over theirs."""
    ensemble = Ensemble(kinds, os.path.join(folder, "members"))
    left, lost, returning = ensemble.members
    ensemble.begin()
    put(left, "/known")
    left.stop()
    eventually(lambda: returning.mode() in ("leader", "follower"), lambda: f"two go on: {ensemble.state()}")
    last = put(returning, "/unknown")
    eventually(lambda: lost.zxid() >= last, "both have applied the write")
    words = ("recover", "-c", left.config, "--lost", "2,3", "--yes")
    # On hosts of their own, members have one port for clients in common.
    ports = os.path.join(folder, "ports.cfg")
    with open(ports, "w") as file:
        file.write(f"dataDir={left.data}\n")
        file.writelines(f"{member.line()};127.0.0.1:{member.port}\n" for member in ensemble.members)
    said = " ".join(zooid("recover", "-c", ports, "--lost", "2,3", "--yes", code=1).split())
    for wanted in ("server.2, server.3 are running and form a quorum", "it has newer data", "has the latest data"):
        require(wanted in said, lambda wanted=wanted: f"not said: {wanted}: {said}")
    require(int(re.findall(r"up to 0x([0-9a-f]+)", said)[0], 16) >= last, said)
    lost.stop()
    returning.stop()
    require("Done." in zooid(*words), "it is not done")
    lost.wipe()
    shutil.copytree(os.path.join(left.data, "version-2"), os.path.join(lost.data, "version-2"))
    ensemble.start(left, lost)
    eventually(lambda: left.mode() in ("leader", "follower"), lambda: f"a new ensemble: {ensemble.state()}")
    put(left, "/new")
    ensemble.start(returning)
    eventually(lambda: returning.mode() == "follower", lambda: f"it follows: {ensemble.state()}")
    ensemble.wait_ready()
    for member in ensemble.members:
        holds(member, "/new", "/unknown")
    for member in ensemble.members:
        member.stop()
    note("the new epoch wins")
