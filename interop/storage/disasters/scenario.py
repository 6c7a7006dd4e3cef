"""The steps of a scenario, and the checks that follow each of them."""

import glob
import itertools
import os
import random
import re
import shlex
import shutil
from typing import Any

from harness import wire
from harness.expect import eventually, require, same
from harness.hosts.profile import Profile

from .archive import Archive, Point
from .model import LOCK, State, Workload, release_lock, require_tree
from .sites import Link, Site, read_tree, replace_disk, zooid

NOT_READ_ONLY = -119
HOUR_S, DAY_S = 3600, 86_400


class Scenario:
    """A primary and a standby site, a link between them and one backup location."""

    def __init__(self, folder: str, seed: int, writer: str, profile: Profile) -> None:
        self.folder, self.profile, self.random = folder, profile, random.Random(seed)
        self.archive, self.workload = Archive(folder, writer), Workload(seed)
        self.sites: list[Site] = []
        self.primary, self.standby = self.new_site("a"), self.new_site("b")
        self.state, self.standby_stamp = State(), b""
        self.serial = itertools.count(1)
        self.links: list[Link] = []
        self.rollback_points: list[Point] = []
        """The primary's restore points since the current link was started."""

    def new_site(self, name: str) -> Site:
        self.sites.append(Site(os.path.join(self.folder, name), self.archive.settings(), self.profile))
        return self.sites[-1]

    @property
    def link(self) -> Link:
        return self.links[-1]

    def start_link(self, words: list[str] | None = None) -> None:
        words = words or ["link", "run", "--name", f"standby{next(self.serial)}", "--from-context", self.primary.name,
                          "--context", self.standby.name, "--map", "/app"]
        # The operator of a scenario wants the standby to follow each restore and recovery of the primary.
        self.links.append(Link(os.path.join(self.folder, "link"), [*words, "--allow-deletes", "1000000"]))
        self.rollback_points = []

    def begin(self) -> None:
        self.primary.ensemble.begin()
        self.standby.ensemble.begin()
        self.write()
        self.start_link()
        self.check()

    def end(self) -> None:
        for process in (*self.links, self.archive.inspector):
            process.kill()
        for site in self.sites:
            site.ensemble.end()

    def check(self) -> None:
        """The oracle. Writes more, and compares the primary, the standby and the backup with what was acknowledged."""
        require_tree(self.primary, self.state)
        self.write()
        self.check_standby()
        point = self.archive.record(self.primary, self.state)
        self.rollback_points.append(point)
        self.archive.check_latest(point, self.standby_stamp)
        earlier = self.random.choice(self.archive.points)
        self.archive.check_point(earlier)
        self.archive.check_time(earlier)

    def check_standby(self) -> None:
        def has_arrived(client: Any) -> bool:
            return bool(self.link.alive() and client.exists("/app") and client.get("/app") == self.state.tree["/app"])

        def is_healthy() -> bool:
            status = zooid("link", "status", self.link.name, "--context", self.standby.name, "--json", code=None)
            return self.link.alive() and status.returncode == 0 and '"state":"runs"' in status.stdout
        with self.standby.session() as client:
            eventually(lambda: has_arrived(client) and is_healthy(), lambda: f"the link runs: {self.link.log_tail()}")
            # A full sync copies in any order. This change follows it, so everything earlier arrives first.
            self.workload.stamp(self.primary, self.state)
            eventually(lambda: has_arrived(client), lambda: f"the link replicates: {self.link.log_tail()}")
            same(read_tree(client), self.state.tree, "the tree of a healthy standby")

    def renew_consent(self) -> None:
        """--allow-deletes covers one rollback for each start of the link."""
        same(self.link.stop(), 0, "the link's exit code")
        self.link.start()

    def swap_sites(self) -> None:
        self.primary, self.standby = self.standby, self.primary
        self.standby_stamp = self.state.stamp

    def roll_back(self, state: State) -> None:
        """Starts the primary on data with an earlier state. Sequence numbers repeat from there, but no session survives."""
        self.primary.boot()
        require(not release_lock(self.primary, self.state), "a session of the abandoned history is still valid")
        self.state = state.copy()
        require(not release_lock(self.primary, self.state), "a session from before the restore point is still valid")
        with self.primary.session() as client:
            same(client.children(LOCK), [], "the holders of the lock")

    def restore_members(self, point: Point) -> None:
        self.primary.ensemble.end()
        for member in self.primary.members:
            shutil.rmtree(member.data)
            self.archive.run("restore", *point.options, "-c", member.config, "--myid", str(member.sid), on=member)
        self.roll_back(point.state)

    def wipe(self) -> State:
        """Every member of the primary loses its disk and starts empty. Returns the state after a client has written."""
        self.primary.ensemble.end()
        for member in self.primary.members:
            replace_disk(member)
        self.primary.ensemble.initialize(*self.primary.members)
        self.primary.boot()
        empty = State()
        self.workload.stamp(self.primary, empty)
        with self.standby.session() as client:
            eventually(lambda: self.link.ended() or not client.exists(LOCK), "the link notices the empty source")
        require_tree(self.standby, self.state)
        self.link.kill()
        zooid("link", "status", self.link.name, "--context", self.standby.name, code=1)
        self.archive.record(self.primary, empty)
        self.archive.check_latest(self.rollback_points[-1], self.standby_stamp)
        return empty

    # The steps. Each starts with a standby and a backup that have the primary's state.

    def write(self) -> None:
        self.workload.write(self.primary, self.state)

    def kill(self) -> None:
        """Some of the processes crash, before the link and the backup have the last writes."""
        self.write()
        processes = [*self.primary.members, *self.standby.members, self.link]
        for victim in self.random.sample(processes, self.random.randint(1, len(processes))):
            victim.kill()
        self.primary.boot()
        self.standby.boot()
        if not self.link.process:
            # Removing the killed instance's lock saves the wait for its session, unless that has already expired.
            with self.standby.session() as client:
                lock = f"/zooid/links/{self.link.name}/lock"
                client.send(wire.CHILDREN, wire.reading(lock))
                reply = client.receive()
                names = reply.names() if reply.code == 0 else []
                client.pipeline((wire.DELETE, wire.versioned(f"{lock}/{name}")) for name in names)
            self.link.start()

    def wipe_and_restore(self) -> None:
        self.wipe()
        self.restore_members(self.rollback_points[-1])
        self.link.start()

    def wipe_and_promote(self) -> None:
        def has_counter(client: Any, parent: str, number: int) -> bool:
            stat = client.exists(parent)
            return bool((stat["cversion"] + stat["numChildren"]) // 2 >= number)
        with self.standby.session() as client:
            counters = self.state.next_numbers.items()
            eventually(lambda: all(has_counter(client, *counter) for counter in counters), "the link raises the counters")
        empty = self.wipe()
        require("zooid link promote" in self.link.log_tail(), self.link.log_tail())
        zooid("link", "promote", "--name", self.link.name, "--context", self.standby.name)
        self.state.holder, self.state.stamp = None, empty.stamp
        del self.workload.tokens[self.primary.name]
        self.swap_sites()
        self.start_link()

    def clone(self) -> None:
        """The primary's disks are copied to staging, which has its own hosts and configuration. Both start together and accept writes."""
        self.primary.ensemble.end()
        staging, state = self.new_site(f"staging{next(self.serial)}-"), self.state.copy()
        for original, copy in zip(self.primary.members, staging.members, strict=True):
            shutil.copytree(original.data, copy.data, dirs_exist_ok=True)
        both = [(self.primary, self.state), (staging, state)]
        self.random.shuffle(both)
        for site, _ in both:
            site.ensemble.start()
        for site, its_state in both:
            site.boot()
            self.workload.write(site, its_state)
        for site, its_state in both:
            self.archive.record(site, its_state)
        staging.ensemble.end()

    def restore(self) -> None:
        """The primary is rolled back to a random point, which may lie in an abandoned history."""
        self.write()
        self.check_standby()
        self.renew_consent()
        self.restore_members(self.random.choice(self.rollback_points))

    def restore_into(self) -> None:
        """Everything below /app is deleted by mistake, and restored into the running primary."""
        release_lock(self.primary, self.state)
        remaining = self.state.copy()
        with self.primary.session() as client:
            for path in sorted(self.state.tree, reverse=True)[:-1]:
                self.workload.delete(client, remaining, path)
        self.archive.run("restore", *self.rollback_points[-1].options, "--context", self.primary.name, "--path", "/app")

    def recover(self) -> None:
        """Two members are lost for good, with writes that the third has not seen."""
        site = self.primary
        survivor, *lost = self.random.sample(site.members, 3)
        # With one member down, every quorum includes the survivor.
        lost[0].kill()
        site.ensemble.wait_ready()
        self.write()
        known = self.state.copy()
        site.boot()
        survivor.kill()
        site.ensemble.wait_ready()
        self.write()
        self.check_standby()
        self.renew_consent()
        site.ensemble.end()
        (advice,) = re.findall(r"^ +zooid (recover .*--yes)$", zooid("recover", "-c", survivor.config, on=survivor).stdout, re.M)
        zooid(*shlex.split(advice), on=survivor)
        for member in lost:
            replace_disk(member)
            shutil.copytree(os.path.join(survivor.data, "version-2"), os.path.join(member.data, "version-2"))
        self.roll_back(known)

    def purge(self) -> None:
        """While the link is stopped, the members purge their logs and the backup expires its older objects."""
        same(self.link.stop(), 0, "the link's exit code")
        self.workload.write(self.primary, self.state, count=40)
        self.primary.ensemble.end()
        for member in self.primary.members:
            member.purge()
        self.primary.boot()
        self.write()
        timeline = self.archive.record(self.primary, self.state).timeline
        pruned = {timeline, self.archive.back_up(self.primary, "--retain-snapshots", "1")["timeline"]}
        for points in (self.archive.points, self.rollback_points):
            points[:] = [point for point in points if point.timeline not in pruned]
        self.link.start()

    def clock_jump(self) -> None:
        """The primary runs with a clock that is far ahead, applies retention, and restarts with the right time."""
        for offset_s in (self.random.choice((2 * HOUR_S, 40 * DAY_S, 40 * DAY_S)), 0):
            self.primary.ensemble.end()
            self.primary.clock_offset_s = offset_s
            self.primary.boot()
            if offset_s:
                self.write()
                self.archive.record(self.primary, self.state)
                self.archive.back_up(self.primary, "--retain-days", "30")
        self.archive.check_point(self.rollback_points[-1])

    def damaged_object(self) -> None:
        """An object of the current timeline is truncated, and later repaired."""
        point = self.rollback_points[-1]
        directory = os.path.join(self.archive.place, "archive-1", point.timeline)
        kind, fraction = self.random.choice(("snapshot", "log")), self.random.random()
        objects = sorted(glob.glob(f"{directory}/{kind}.*") or glob.glob(f"{directory}/snapshot.*"))
        path = objects[int(fraction * len(objects))]
        with open(path, "rb") as file:
            intact = file.read()
        os.truncate(path, len(intact) // 2)
        same(self.archive.damaged(), [os.path.relpath(path, self.archive.place)], "what verify reports as damaged")
        found = self.archive.try_restore(*point.options)
        if not isinstance(found, str):
            same(found, (point.state.stamp, point.state.tree), "the restore around a damaged object")
        elif advice := re.search(r"restore that with (.*)", found):
            require(self.archive.restore(*advice[1].split())[1] in self.workload.trees, "the advised point never existed")
        else:
            require("no earlier point" in found, found)
        with open(path, "wb") as file:
            file.write(intact)
        same(self.archive.damaged(), [], "what verify reports after the repair")

    def switchover(self) -> None:
        """A planned switchover right after writes, followed by the reverse link that it prints."""
        self.write()
        release_lock(self.primary, self.state)
        done = zooid("link", "switch", "--name", self.link.name, "--from-context", self.primary.name, "--context", self.standby.name)
        with self.primary.session() as client:
            client.send(wire.SET, wire.set_data("/app", b"late"))
            same(client.receive().code, NOT_READ_ONLY, "the result of a write to the old primary")
        eventually(self.link.ended, "the link exits")
        self.link.kill()
        self.swap_sites()
        self.start_link(shlex.split(done.stdout.splitlines()[-1])[1:])


STEPS = {
    "write": Scenario.write,
    "kill": Scenario.kill,
    "wipe and restore": Scenario.wipe_and_restore,
    "wipe and promote": Scenario.wipe_and_promote,
    "clone": Scenario.clone,
    "restore": Scenario.restore,
    "restore into": Scenario.restore_into,
    "recover": Scenario.recover,
    "purge": Scenario.purge,
    "clock jump": Scenario.clock_jump,
    "damaged object": Scenario.damaged_object,
    "switchover": Scenario.switchover,
}
