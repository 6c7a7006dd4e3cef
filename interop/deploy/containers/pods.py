"""What Kubernetes gives to the members of a StatefulSet: a name that stays, and an address that does not."""

import itertools
import os
import re
import shutil
import signal
import subprocess

from harness import network, resolver, wire
from harness.expect import DEADLINE_S, eventually
from harness.process import Process, children, kill_pid_namespace
from harness.server import ZOOID, Server

from .limits import Limits

SERVICE = "zk.test"
CLIENT_PORT = 2181
NAMES: dict[str, str] = {}
"""The records of the DNS server."""
ADDRESSES = itertools.cycle([network.address(number) for number in range(1, 251)])


def prepare() -> None:
    """Creates the pods' network and DNS server. Call it once."""
    network.prepare()
    network.create_bridge()
    network.set_hosts({"localhost": ["127.0.0.1"]})
    network.set_name_servers(network.BRIDGE_ADDRESS)
    resolver.serve(network.BRIDGE_ADDRESS, NAMES)


class Container(Process):
    """The `unshare` process of a container with its own network host."""

    def __init__(self, folder: str, host: str) -> None:
        super().__init__(folder)
        self.host = network.Host(host)
        self.ip, self.port = "", CLIENT_PORT

    def change_address(self) -> None:
        self.ip = next(ADDRESSES)
        self.host.set_address(self.ip)

    def children(self) -> list[int]:
        """The PID of the container's first process, if it runs."""
        return children(self.child.pid)

    def kill(self) -> None:
        """The volume is unlocked when this returns."""
        if self.process and not self.ended():
            kill_pid_namespace(self.child.pid)
        super().kill()

    def word(self, text: str) -> str:
        return Server(self.folder, host=self.ip, ports=(self.port, 0, 0, 0)).word(text)

    def srvr(self, field: str) -> str | None:
        """A field of `srvr`, or `None` if the server is not serving."""
        found = self.alive() and re.search(f"^{field}: (.*)$", self.word("srvr"), re.MULTILINE)
        return found[1] if found else None

    def mode(self) -> str | None:
        return self.srvr("Mode")


class Pod(Container):
    """One member with its volume."""

    def __init__(self, folder: str, number: int, service: str = SERVICE) -> None:
        super().__init__(os.path.join(folder, "zk-%d" % number), "%s-%d" % ("pod" if service == SERVICE else "other", number))
        self.number, self.service = number, service
        self.volume = os.path.join(self.folder, "data")
        self.config = os.path.join(self.folder, "zoo.cfg")
        self.variables: tuple[str, ...] = ()
        self.limits: Limits | None = None
        os.makedirs(self.volume)

    def __repr__(self) -> str:
        return "zk-%d" % self.number

    def start(self, *words: str, variables: tuple[str, ...] = ()) -> None:
        """With an address that it never had, and a name that stands for it a moment later. Without `words` it finds the
        others."""
        self.change_address()
        self.variables = variables
        own = (self.limits.join if self.limits else "") + 'hostname "$0" && exec "$@"'
        # `ip netns exec` would hide the control groups.
        self.launch(["nsenter", "--net=/run/netns/" + self.host.name, "unshare", "--uts", "--pid", "--fork", "--kill-child",
                     "--mount-proc", "sh", "-c", own, repr(self), "env", *variables, ZOOID, "serve",
                     *(words or ("--peers", "dns:" + self.service, "--data-dir", self.volume))])
        NAMES["%r.%s" % (self, self.service)] = self.ip

    def first(self) -> int:
        """The first process inside."""
        return eventually(self.children, "%r has a process" % self)[0]

    def stop(self) -> int:
        """As a kubelet does: TERM to the first process inside."""
        os.kill(self.first(), signal.SIGTERM)
        code: int = self.process.wait(timeout=60)
        self.process = None
        return code

    def inside(self, *words: str, input: str | None = None) -> subprocess.CompletedProcess[str]:
        """What `kubectl exec` does."""
        space = ["nsenter", "--target", str(self.first()), "--net", "--pid", "--mount", "--uts"]
        return subprocess.run([*space, "env", *self.variables, *words], input=input, capture_output=True, text=True)

    def ready(self) -> None:
        eventually(lambda: self.inside(ZOOID, "ready").returncode == 0, "%r is ready" % self)

    def client(self) -> wire.Client:
        eventually(self.mode, "%r serves" % self)
        return wire.Client(self.port, timeout_s=DEADLINE_S, host=self.ip)

    def lose_volume(self) -> None:
        shutil.rmtree(self.volume)
        os.makedirs(self.volume)

    def remove(self) -> None:
        self.kill()
        NAMES.pop("%r.%s" % (self, self.service), None)
        self.host.remove()
