"""Carries out the steps of a plan. Each action heals its own fault."""

import contextlib
import math
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.expect import DEADLINE_S, Failure, require, same
from harness.freezer import frozen
from harness.network import BRIDGE_ADDRESS
from harness.server import installed_library, java_command
from quorum.repair.faults import ENTRY_HEADER, entries, flip_bit

from . import membership, recovery, stops, strays, volume
from .deployment import TOKEN, Deployment
from .host import CONFIG, Host
from .journal import FULL, HUNG, OUTAGE, POLL_INTERVAL_S, SYNC_LIMIT_EVIDENT_S, within
from .ledger import Ledger
from .plan import COMMANDS, Step
from .policy import Policy
from .workloads import Workloads

RELEASED = os.environ.get("ZOOID_RELEASED", "")
FIRST_WRITE_TIMEOUT_S = 20
"""How long a hung disk waits for a write. Other faults of the round may prevent any."""
FULL_DISK_EVIDENT_S = 5
ALARM_FREE_BYTES = 3 * volume.MIB
"""Less than the smallest margin of the capacity alarm, and more than a server needs to keep running."""
MIN_STRAY_S = 4
"""How long a clone or a retired host runs at least, unless it exits."""
NO_SPACE = "No space left on device"


@dataclass
class Action:
    site: Deployment
    policy: Policy
    workloads: Workloads
    step: Step
    host: Host
    bystanders: list[Host]
    """The members that no step of this round acts on."""
    concurrent: list[Step]

    @property
    def ledger(self) -> Ledger:
        return self.workloads.ledger

    def run(self) -> None:
        method: Callable[[], None] = getattr(self, self.step.action.replace("-", "_"))
        method()

    def _hold(self, kind: str, evident_after_s: float = math.inf) -> None:
        with self.site.journal.fault(kind, self.host.name, evident_after_s):
            time.sleep(self.step.duration_s)

    def _crash(self) -> None:
        require(self.host.alive(), f"{self.host} is not running")
        self.host.kill()

    def _stop_safely(self) -> int:
        asked = self.site.repeat(lambda: stops.ask(self.site, self.host))
        return stops.stop(self.site, self.ledger, self.host, asked)

    @contextlib.contextmanager
    def _losing_data(self) -> Iterator[None]:
        self._crash()
        self.site.journal.may_recover.add(self.host.name)
        yield
        self._hold("down", 0)

    def kill(self) -> None:
        self._crash()
        self._hold("down", 0)
        self.host.join(self.step.interrupted)

    def stop(self) -> None:
        same(self._stop_safely(), 0, f"the exit code of {self.host}")
        self._hold("down", 0)
        self.host.start()

    def freeze(self) -> None:
        self.host.pause()
        self._hold("frozen", 0)
        self.host.resume()

    def partition(self) -> None:
        peers, evident_s = [host for host in self.site.hosts if host is not self.host], float(SYNC_LIMIT_EVIDENT_S)
        if self.step.variant == "one-peer":
            peers = [host for host in peers if host in self.site.members]
            peers, evident_s = [peers[self.step.choice % len(peers)]], math.inf
        with contextlib.ExitStack() as stack:
            for peer in peers if self.step.variant != "inbound" else []:
                stack.enter_context(peer.dropping([self.host]))
            stack.enter_context(self.host.dropping(peers))
            self._hold(f"partition from {peers}", evident_s)

    def stall(self) -> None:
        with frozen(self.host.data):
            if self.step.variant == "hung":
                self._hang()
            else:
                self._hold("stalled disk")

    def _hang(self) -> None:
        """Outlasts `syncLimit`. The operator, who knows nothing of the disk, then restarts another member if it may stop."""
        with self.site.journal.fault(HUNG, self.host.name) as fault:
            earlier = len(self.ledger.writes)
            # The voter stops counting only when it has left a proposal unacknowledged.
            if within(FIRST_WRITE_TIMEOUT_S, lambda: self.ledger.has_succeeded(earlier)):
                fault.evident_after_s = time.time() - fault.start + SYNC_LIMIT_EVIDENT_S
                time.sleep(SYNC_LIMIT_EVIDENT_S)
                if self.bystanders:
                    self._restart_if_allowed(self.bystanders[self.step.choice % len(self.bystanders)])
            time.sleep(self.step.duration_s)

    def _restart_if_allowed(self, host: Host) -> None:
        try:
            asked = stops.ask(self.site, host)
        except Failure:
            return
        same(stops.stop(self.site, self.ledger, host, asked), 0, f"the exit code of {host}")
        host.start()

    def fill(self) -> None:
        site, variant = self.site, self.step.variant
        hosts = {"member": [self.host], "ensemble": [self.host, *self.bystanders], "standby": [site.standby]}[variant]
        offsets = {host: host.log_size() for host in hosts}
        with contextlib.ExitStack() as stack:
            for host in hosts:
                stack.callback(host.volume.free)
            for host in hosts:
                stack.enter_context(site.journal.fault(FULL, host.name, math.inf if host is site.standby else FULL_DISK_EVIDENT_S))
            # Also takes the space that a server frees meanwhile.
            for _ in range(math.ceil(self.step.duration_s / POLL_INTERVAL_S)):
                for host in hosts:
                    host.volume.fill(0 if variant == "member" else ALARM_FREE_BYTES)
                time.sleep(POLL_INTERVAL_S)
        if variant == "member" and within(1, lambda: NO_SPACE in self.host.log(offsets[self.host])) and within(3, self.host.ended):
            with site.journal.fault("exit on a full disk", self.host.name):
                require(self.host.child.returncode > 0, f"{self.host} exited with {self.host.child.returncode} on a full disk")
                self.host.kill()
                self.host.start()

    def wipe(self) -> None:
        with self._losing_data():
            volume.clear(self.host.data if self.step.variant == "disk" else self.host.data / "version-2")
        if self.step.variant == "disk":
            membership.invite(self.site, self.host, "replace", self.host.sid, is_interrupted=self.step.interrupted)
        else:
            self.host.join(self.step.interrupted)

    def damage(self) -> None:
        with self._losing_data():
            file = damage_file(self.host.data / "version-2", self.step.variant, self.step.choice)
            self.site.journal.note(f"{self.host}: damaged {file.name}")
        self.host.join(self.step.interrupted)

    def old_image(self) -> None:
        with self._losing_data():
            volume.clear(self.host.data)
            volume.copy(self.host.image, self.host.data)
        # Only a reachable peer that has seen the later position detects an old image. The manual's precaution is a reset.
        if any(step.action not in {*COMMANDS, "hurry", "outage"} for step in self.concurrent):
            self.site.zooid("reset", "--config", CONFIG, on=self.host)
        self.host.start()

    def add(self) -> None:
        membership.add(self.site, self.step.interrupted)

    def remove(self) -> None:
        with self._retiring():
            membership.remove(self.site, self.host)

    def replace(self) -> None:
        with self._retiring():
            membership.replace(self.site, self.host, self.step.interrupted)

    @contextlib.contextmanager
    def _retiring(self) -> Iterator[None]:
        """A host that `returns` has missed its removal, so its files still make it a voter."""
        if self.step.variant in ("dead", "returns"):
            self._crash()
            self._hold("down", 0)
        yield
        if self.step.variant == "returns":
            with strays.booted(self.site, self.ledger, [self.host], self.site.journal.strays):
                strays.wait_for_exit([self.host], max(self.step.duration_s, MIN_STRAY_S))

    def clone(self) -> None:
        """A second machine boots with the member's files while the member is down, and keeps running after its start."""
        site, stray = self.site, self.site.stray
        self._crash()
        stray.copy_from(self.host)
        if self.step.variant == "old-address":
            self.host.swap_addresses(stray)
            site.publish_names()
        with strays.booted(site, self.ledger, [stray], site.journal.strays):
            self._hold("down", 0)
            self.host.join(self.step.interrupted)
            strays.wait_for_exit([stray], MIN_STRAY_S)

    def recover(self) -> None:
        voters = len(self.site.members)
        lost = recovery.lose_quorum(self.site, self.workloads, self.host)
        if self.step.variant == "grown":
            self.add()
        recovery.boot_lost_hosts(self.site, self.ledger, lost)
        recovery.rebuild(self.site, voters)

    def outage(self) -> None:
        assert self.site.bucket
        with self.site.journal.fault(OUTAGE, "bucket"), self.site.bucket.failing(self.step.variant):
            time.sleep(self.step.duration_s)

    def observer(self) -> None:
        [self.host] = self.site.observers
        self._crash()
        if self.step.variant == "wipe":
            self.site.journal.may_recover.add(self.host.name)
            volume.clear(self.host.data / "version-2")
        self._hold("down")
        self.host.join(self.step.interrupted)

    def render(self) -> None:
        for host in [*self.site.members, *self.site.observers]:
            host.render()
        if self.step.variant == "restart":
            self.stop()

    def hurry(self) -> None:
        """The round skips the checks that wait for the backup."""

    def transfer(self) -> None:
        self.site.retry("transfer-leader")

    def reload(self) -> None:
        self.policy.change_setting()

    def user(self) -> None:
        if self.step.variant == "remove":
            self.policy.remove_user()
        else:
            self.policy.change_password()

    def limit(self) -> None:
        if self.step.variant == "block":
            self.policy.toggle_block()
        else:
            self.site.retry("limit", "set", f"ip:{BRIDGE_ADDRESS}", "--rate", 10)
            time.sleep(self.step.duration_s)
            self.policy.remove_rule(f"ip:{BRIDGE_ADDRESS}")

    def java(self) -> None:
        addresses = ",".join(host.address for host in self.site.members)
        self.site.retry("migrate", "plan", "--to", "java", addresses, "--config", CONFIG, "--admin-file", TOKEN, on=self.host)
        self._swap("Java", java_command(installed_library("j"), [], "org.apache.zookeeper.server.quorum.QuorumPeerMain"))

    def release(self) -> None:
        require(os.path.isfile(RELEASED), "set ZOOID_RELEASED to the absolute path of a released zooid binary")
        self._swap("the last release", [RELEASED, "serve", "--config"])

    def _swap(self, name: str, program: Sequence[str]) -> None:
        host, journal = self.host, self.site.journal
        self._stop_safely()
        with journal.fault(f"start of {name}", host.name):
            host.start(program)
            require(within(DEADLINE_S, lambda: host.alive() and host.mode()), lambda: f"{name} does not join: {host.log_tail()}")
        time.sleep(self.step.duration_s)
        self._stop_safely()
        with journal.fault(f"return from {name}", host.name):
            host.start()


def damage_file(folder: Path, variant: str, choice: int) -> Path:
    """Damages the newest file of a kind, or the epoch if the member has no such file yet."""
    kind = variant.partition("-")[0]
    files = [file for file in folder.glob(f"{kind}.*") if len(file.suffixes) == 1 and (kind != "log" or any(entries(file)))]
    if not files:
        os.truncate(folder / "currentEpoch", 0)
        return folder / "currentEpoch"
    file = max(files, key=lambda file: int(file.suffix[1:], 16))
    offsets = [offset + ENTRY_HEADER.size for offset, _ in entries(file)] if kind == "log" else [file.stat().st_size // 2]
    if variant == "log-missing":
        file.unlink()
    elif variant == "log-cut":
        os.truncate(file, offsets[choice % len(offsets)])
    else:
        flip_bit(file, offsets[choice % len(offsets)])
    return file


def take_image(host: Host) -> None:
    """Takes a snapshot of the running member's volume, for a later `old-image`."""
    shutil.rmtree(host.image, ignore_errors=True)
    with frozen(host.data):
        volume.copy(host.data, host.image)


def assign(site: Deployment, policy: Policy, workloads: Workloads, steps: list[Step]) -> list[Action]:
    """Gives each step a member in its target role, or another one if an earlier step has taken that."""
    roles = {host: {host.mode(), "writer" if host.metrics().get("backup_writes") else None} for host in site.members}
    roles[max(site.members, key=lambda host: host.sid)].add("highest")
    free, actions = list(site.members), []
    for step in steps:
        candidates = [host for host in free if step.target in roles[host]] or free or site.members
        host = candidates[step.choice % len(candidates)]
        if step.needs_member:
            free.remove(host)
        actions.append(Action(site, policy, workloads, step, host, free, [other for other in steps if other is not step]))
    return actions
