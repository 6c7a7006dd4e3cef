"""Runs one cluster for `cargo xtask bench-compare` and `bench-scale`, until standard input closes.

The argument is a `Spec` in JSON. The first line of output describes the serving cluster. After that, each input line
`VERB ARGUMENT...` calls `Cluster.do_VERB`, and gets one line of JSON. Any failure ends the program and the members.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from harness.expect import free_ports, require
from harness.process import children, kill_all
from harness.server import Server, Settings

from .delays import SetDelay, delaying, slow_volume

SETTINGS: Settings = {"maxSessionTimeout": 600_000, "clientPortListenBacklog": 4096}
"""Sessions survive pauses on a saturated machine. The backlog absorbs a connection storm, which Java's default of 50 would not."""
QUORUM_SETTINGS: Settings = {"initLimit": 10, "syncLimit": 5}
START_TIMEOUT_S = 300
"""Sized for five million nodes in Java."""
PROBE_TIMEOUT_S = 0.1
"""Java accepts connections before it serves, and never answers some of them."""
WORD_TIMEOUT_S = 30
IDLE_INTERVAL_S, IDLE_TIMEOUT_S = 0.03, 3


@dataclass
class Spec:
    product: str
    """`zooid`, `java`, `etcd`, or one of the examples `limit` and `echo`."""
    binary: str
    """For Java, the directory of its libraries."""
    folder: str
    """Member N keeps its log in `N/server.log`, and reuses `N/data`."""
    size: int
    lines: list[str]
    """Additional lines of zoo.cfg."""
    flags: list[str]
    """The options of the JVM or of `limit`."""
    delays: list[str]
    """What `Cluster.do_delay` can slow down: `disk`, and the `link` between members."""
    delay_program: str


class Cluster:
    def __init__(self, spec: Spec, stack: contextlib.ExitStack) -> None:
        self.delays: dict[str, SetDelay] = {}
        if "disk" in spec.delays:
            self.delays["disk"] = stack.enter_context(slow_volume(spec.delay_program, spec.folder))
        stack.callback(kill_all)
        self.spec, self.is_zookeeper = spec, spec.product in ("zooid", "java")
        has_quorum = self.is_zookeeper and spec.size > 1
        settings = {**SETTINGS, **(QUORUM_SETTINGS if has_quorum else {}), **dict(line.split("=", 1) for line in spec.lines)}
        kind = "j" if spec.product == "java" else "z"
        self.members = [
            Server(f"{spec.folder}/{sid}", kind, settings, sid=sid if has_quorum else None, flags=spec.flags)
            for sid in range(1, spec.size + 1)
        ]
        lines = {member: member.line() for member in self.members if has_quorum}
        self.advertised_ports = {member: member.quorum_port for member in self.members}
        if "link" in spec.delays:
            proxies = self.advertised_ports = dict(zip(self.members, free_ports(spec.size)))
            pairs = (f"{port}:{one.quorum_port}" for one, port in proxies.items())
            self.delays["link"] = stack.enter_context(delaying(spec.delay_program, "link", *pairs))
            lines = {one: one.line().replace(f":{one.quorum_port}:", f":{port}:") for one, port in proxies.items()}
        for member in self.members:
            member.binary = member.library = spec.binary
            member.tuned_for_startup, member.word_timeout_s = False, PROBE_TIMEOUT_S
            if self.is_zookeeper:
                member.configure([one.line() if one is member else line for one, line in lines.items()])

    def start(self) -> float:
        """Returns the time from process start to the last member's first reply, in ms."""
        start = time.monotonic()
        for member in self.members:
            self.launch(member)
        for member in self.members:
            while not self.is_serving(member):
                elapsed = time.monotonic() - start
                require(elapsed < START_TIMEOUT_S, f"the server in {member.folder} is not responding")
                # Frequent polls would slow a long startup. This overstates it by at most 1%.
                time.sleep(max(0.001, elapsed / 100))
            member.word_timeout_s = WORD_TIMEOUT_S
        return (time.monotonic() - start) * 1000

    def launch(self, member: Server) -> None:
        if self.is_zookeeper:
            member.start_as_configured()
        elif self.spec.product == "etcd":
            urls = {one: f"http://{one.host}:{port}" for one, port in self.advertised_ports.items()}
            client = f"http://{member.connect_string}"
            member.launch([
                *(member.binary, "--name", f"m{member.port}", "--data-dir", member.data),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", f"http://{member.host}:{member.quorum_port}", "--initial-advertise-peer-urls", urls[member]),
                *("--initial-cluster", ",".join(f"m{one.port}={url}" for one, url in urls.items())),
                # Otherwise it logs each request that takes over 100 ms.
                *("--log-level", "error"),
            ])
        elif self.spec.product == "echo":
            member.launch([member.binary], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            assert member.child.stdout
            member.port = int(member.child.stdout.readline().rpartition(b":")[2])
        elif member is self.members[0]:
            # One process of `limit` starts the others.
            os.makedirs(member.data)
            member.launch([member.binary, *self.spec.flags, member.data, *(str(one.port) for one in self.members)])

    def is_serving(self, member: Server) -> bool:
        """Fails if the member has exited."""
        member.alive()
        if self.is_zookeeper:
            return member.mode() is not None
        with contextlib.suppress(OSError), member.connect():
            return self.spec.product != "etcd" or '"true"' in member.request("GET", "/health", port=member.port).text
        return False

    def do_followers(self) -> str:
        def is_leader(member: Server) -> bool:
            if self.spec.product == "etcd":
                return "etcd_server_is_leader 0" not in member.request("GET", "/metrics", port=member.port).text
            return member.mode() != "follower" if self.is_zookeeper else member is self.members[-1]

        found = [member for member in self.members if self.spec.size == 1 or not is_leader(member)]
        require(found, f"no member in {self.spec.folder} is a follower")
        return ",".join(member.connect_string for member in found)

    def do_delay(self, sync_ms: str, round_trip_ms: str) -> None:
        for name, ms in ("disk", float(sync_ms)), ("link", float(round_trip_ms) / 2):
            if ms:
                self.delays[name](ms)

    def do_pids(self) -> str:
        pids = [member.child.pid for member in self.members if member.process]
        return ",".join(map(str, pids + children(pids[0])))

    def do_idle(self) -> None:
        def cpu_ticks() -> list[list[str]]:
            files = (Path(f"/proc/{member.child.pid}/stat") for member in self.members if member.process)
            return [file.read_text().rpartition(")")[2].split()[11:13] for file in files]

        before, deadline = None, time.monotonic() + IDLE_TIMEOUT_S
        while (now := cpu_ticks()) != before and time.monotonic() < deadline:
            before = now
            time.sleep(IDLE_INTERVAL_S)

    def do_metric(self, name: str) -> float:
        metrics = self.members[0].monitor()
        require(metrics, f"the server in {self.spec.folder} does not answer mntr")
        return float(metrics.get(name, 0))

    def do_resident(self) -> int:
        status = Path(f"/proc/{self.members[0].child.pid}/status").read_text()
        return int(status.partition("VmRSS:")[2].split()[0]) * 1024

    def do_all(self, method: str) -> None:
        """Calls `pause`, `resume` or `stop` on each member."""
        for member in self.members:
            getattr(member, method)()


if __name__ == "__main__":
    with contextlib.ExitStack() as resources:
        cluster = Cluster(Spec(**json.loads(sys.argv[1])), resources)
        print(json.dumps([cluster.start(), ",".join(member.connect_string for member in cluster.members)]), flush=True)
        for verb, *arguments in map(str.split, sys.stdin):
            print(json.dumps(getattr(cluster, "do_" + verb)(*arguments)), flush=True)
