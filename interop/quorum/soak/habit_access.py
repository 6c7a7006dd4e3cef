"""The habits that the defaults for the HTTP port, for counters and for files could harm."""

import base64
import hashlib
import subprocess
from functools import partial

from harness import aged, wire
from harness.expect import DEADLINE_S, require

from .habit_cases import OBSERVATION_S, Habit, Outcome
from .habit_sites import START_TIMEOUT_S, Machine, Site
from .host import DATA, ENVIRONMENT, HTTP_PORT
from .journal import within

OWNER = "ann:secret"
PRIVATE = [(31, "digest", "ann:" + base64.b64encode(hashlib.sha1(OWNER.encode()).digest()).decode())]


def standalone(site: Site, *lines: str) -> Machine:
    [machine] = site.provide("zk1")
    (machine.conf / "zoo.cfg").write_text("\n".join([f"dataDir={DATA}", "clientPort=2181", *lines, ""]))
    return machine


def fetch(machine: Machine, command: str, *options: str) -> bytes:
    """Runs an AdminServer command on the server's own host."""
    url, retries = f"http://127.0.0.1:{HTTP_PORT}/commands/{command}", ["--retry", "5", "--retry-connrefused"]
    words = [*machine.prefix, "curl", "-s", *retries, *options, url]
    return subprocess.run(words, env=ENVIRONMENT, capture_output=True, timeout=DEADLINE_S, check=True).stdout


def script_downloads_snapshot(site: Site, is_protected: bool, login: str) -> Outcome:
    site.bring_up(machine := standalone(site))
    with machine.session(None) as session:
        session.create("/orders", b"order-4711", PRIVATE if is_protected else wire.OPEN)
        if login == OWNER:
            session.call(wire.SET_ACL, wire.set_acl("/", [*wire.OPEN, *PRIVATE]))  # type: ignore[no-untyped-call]
    has_data = b"order-4711" in fetch(machine, "snapshot", "-H", f"Authorization: digest {login}")
    return Outcome("gets the data" if has_data else "is refused", has_data == (login == OWNER or not is_protected))


def monitor_lists_locks(site: Site) -> Outcome:
    site.bring_up(machine := standalone(site))
    with machine.session(None) as session:
        session.auth("digest", OWNER)  # type: ignore[no-untyped-call]
        for parent, acl in ("/open", wire.OPEN), ("/protected", PRIVATE):
            session.create(parent, acl=acl)
            session.create(f"{parent}/lock", flags=wire.EPHEMERAL)
        listing = fetch(machine, "dump").decode()
    shown = [name for name in ("open", "protected") if f"/{name}/lock" in listing]
    return Outcome(f"sees the {' and the '.join(shown)} ones" if shown else "sees none", shown == ["open"])


def agent_reads_files(site: Site) -> Outcome:
    site.bring_up(machine := standalone(site))
    mode = (machine.data / "version-2").stat().st_mode
    readers = [name for name, bits in (("the group", 0o050), ("other users", 0o005)) if mode & bits == bits]
    return Outcome(f"{' and '.join(readers) or 'nobody else'} can", readers == ["the group"])


def server_replaces_java(site: Site, line: str) -> Outcome:
    site.start_java(machine := standalone(site, "snapCount=4", "preAllocSize=64"))
    require(site.all_serve(machine), "Apache ZooKeeper does not serve")

    def snapshots() -> set[str]:
        return {path.name for path in machine.data.glob("version-2/snapshot.*")}

    with machine.session(None) as session:

        def write() -> bool:
            session.set("/", b"")
            return len(snapshots()) > 6

        require(within(START_TIMEOUT_S, write), "Apache ZooKeeper takes no snapshots")
    machine.stop()
    before = snapshots()
    with (machine.conf / "zoo.cfg").open("a") as file:
        file.write(f"{line}\n")
    site.bring_up(machine)
    is_purged = bool(within(OBSERVATION_S, lambda: before - snapshots()))
    return Outcome("purges them" if is_purged else "keeps them", is_purged == bool(line))


def counters_reach_their_end(site: Site) -> Outcome:
    machine = standalone(site)
    aged.write_snapshot(str(machine.data), 0x10, {"/lock": aged.Node(version=-2, creates=aged.MAX_INT)})
    site.bring_up(machine)
    with machine.session(None) as session:
        session.set("/lock", b"")
        version = session.read("/lock")[1]["version"]
        creates = [(wire.CREATE, wire.create(f"/lock/{name}-", flags=wire.SEQUENTIAL)) for name in "ab"]
        numbers = sum(session.pipeline([create])[0].code == 0 for create in creates)
    text = f"version {version} follows -2; " + ("the last number repeats" if numbers > 1 else "sequential creates fail")
    return Outcome(text, version != -1 and numbers < 2)


HABITS = {
    "http-open": Habit(
        "a local script downloads snapshots of an open tree with any login",
        partial(script_downloads_snapshot, is_protected=False, login="any:thing"),
    ),
    "http-protected": Habit("the same, with a protected node", partial(script_downloads_snapshot, is_protected=True, login="any:thing")),
    "http-named": Habit("the same, with a login that the root's ACL names", partial(script_downloads_snapshot, is_protected=True, login=OWNER)),
    "http-dump": Habit("a monitor without a login lists the locks with `dump`", monitor_lists_locks),
    "file-readers": Habit("an agent reads a new data directory as another user", agent_reads_files),
    "java-files": Habit("a server starts on Java's old snapshots, without `autopurge`", partial(server_replaces_java, line="")),
    "java-files-purged": Habit("the same, with `autopurge.purgeInterval=1`", partial(server_replaces_java, line="autopurge.purgeInterval=1")),
    "counter-ends": Habit("a node's version and sequence counter reach their ends", counters_reach_their_end),
}
