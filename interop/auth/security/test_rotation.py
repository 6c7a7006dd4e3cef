"""Certificates change while clients write: no session is lost, and new connections get the new certificate."""

import contextlib
import dataclasses
import os
import shutil
import socket
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.handlers.threading import SequentialThreadingHandler

from harness.expect import eventually, note, require, same
from harness.server import AGAINST_JAVA, Server
from harness.writer import Writer

from .authority import Authority, Leaf
from .clients import Way, kazoo_options
from .lab import HERE, Lab
from .servers import secure_port, secured, serving

pytestmark = pytest.mark.java

WRITERS = 4
WRITES_PER_STEP = 20
KEPT = "cannot reload the changed TLS certificates"


class Line(SequentialThreadingHandler):
    """kazoo's threads and sockets, with a connection that can be cut."""

    def create_connection(self, *words: Any, **options: Any) -> Any:
        self.socket_now = super().create_connection(*words, **options)
        return self.socket_now

    def cut(self) -> None:
        self.socket_now.shutdown(socket.SHUT_RDWR)


class EphemeralWriter(Writer[int]):
    """Writes without a pause in one session."""

    def __init__(self, options: dict[str, Any], number: int) -> None:
        self.path = f"/writer-{number}"
        super().__init__(self.path)
        self.line = Line()
        self.zk = KazooClient(handler=self.line, **options)
        self.states: list[str] = []
        self.zk.add_listener(self.states.append)
        self.zk.start(timeout=60)
        self.session = self.zk.client_id[0]
        self.zk.create(self.path, ephemeral=True)
        self.start()

    def write(self) -> None:
        value = len(self.acknowledged)
        # A write whose answer is lost with its connection is done again.
        self.zk.retry(self.zk.set, self.path, b"%d" % value)
        self.acknowledge(value)

    def is_back(self) -> bool:
        """Connected, suspended, connected."""
        return len(self.states) >= 3

    def end(self) -> None:
        self.stop()
        self.zk.stop()
        self.zk.close()


class Files:
    """What a server reads, as a renewal writes it."""

    def __init__(self, folder: str) -> None:
        self.folder = tempfile.mkdtemp(dir=folder, prefix="renewed-")

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def settings(self) -> dict[str, str]:
        return {"ssl.keyStore.location": self.path("tls.pem"), "ssl.trustStore.location": self.path("trust.pem"),
                "ssl.keyStore.type": "PEM", "ssl.trustStore.type": "PEM", "client.certReload": "true"}

    def replace(self, name: str, *sources: str) -> None:
        write(self.path(name + ".new"), *sources)
        os.replace(self.path(name + ".new"), self.path(name))

    def mount(self, leaf: Leaf, *authorities: Authority) -> None:
        """As Kubernetes does: files are links through one link to a folder, and that one is swapped."""
        version = tempfile.mkdtemp(dir=self.folder)
        write(os.path.join(version, "tls.pem"), leaf.pem)
        write(os.path.join(version, "trust.pem"), *(one.certificate for one in authorities))
        os.symlink(os.path.basename(version), self.path("..new"))
        os.replace(self.path("..new"), self.path("..data"))
        for name in ("tls.pem", "trust.pem"):
            if not os.path.lexists(self.path(name)):
                os.symlink("..data/" + name, self.path(name))
        for old in os.listdir(self.folder):
            if os.path.isdir(self.path(old)) and not os.path.islink(self.path(old)) and old != os.path.basename(version):
                shutil.rmtree(self.path(old))


def write(path: str, *sources: str) -> None:
    with open(path, "w") as to:
        for source in sources:
            with open(source) as text:
                to.write(text.read())


def test_files_are_replaced_under_load(lab: Lab) -> None:
    files = Files(lab.folder)
    files.replace("tls.pem", lab.server.pem)
    files.replace("trust.pem", lab.ca.certificate)

    def change(leaf: Leaf, *authorities: Authority) -> None:
        files.replace("trust.pem", *(one.certificate for one in authorities))
        files.replace("tls.pem", leaf.pem)
    note(changes(lab, "replaced", files, change))


@pytest.mark.full
def test_mounted_secret_is_swapped_under_load(lab: Lab) -> None:
    files = Files(lab.folder)
    files.mount(lab.server, lab.ca)
    note(changes(lab, "swapped", files, files.mount))


if AGAINST_JAVA:
    # Apache ZooKeeper takes more than a minute to notice the change.
    pytest.mark.slow(test_mounted_secret_is_swapped_under_load)


def changes(lab: Lab, name: str, files: Files, change: Callable[..., None]) -> str:
    """From one authority to another, in the three steps that need no pause."""
    second = Authority(lab.folder, "second authority")
    server = second.issue("server", "/O=Zooid/CN=renewed server", HERE)
    client = second.issue("alice", "/O=Zooid/OU=clients/CN=alice")
    both = files.path("both.pem")
    write(both, lab.ca.certificate, second.certificate)
    with serving(lab.serve(name, files.settings())) as one, writing(one, lab, both) as writers:
        change(lab.server, lab.ca, second)
        eventually(lambda: accepts(one, lab.ca, client), "the second authority is trusted")
        # A renewal that went wrong: the old certificate stays in use. Apache ZooKeeper then takes no connections.
        if not AGAINST_JAVA:
            change(dataclasses.replace(server, pem=server.certificate), lab.ca, second)
            eventually(lambda: KEPT in one.log(), lambda: f"the server refuses a file without a key: {one.log_tail()}")
            require(accepts(one, lab.ca, client), "the old certificate is shown no more")
        change(server, lab.ca, second)
        eventually(lambda: accepts(one, second, client), "the renewed certificate is shown")
        for writer in writers:
            writer.wait_for(WRITES_PER_STEP)
            same(writer.states, ["CONNECTED"], f"states of {writer.path}")
        for writer in writers:
            writer.line.cut()
            eventually(writer.is_back, f"{writer.path} comes back")
            writer.wait_for(WRITES_PER_STEP)
            same(writer.zk.client_id[0], writer.session, "session")
            require("LOST" not in writer.states, f"{writer.path} lost its session: {writer.states}")
        change(server, second)
        eventually(lambda: not accepts(one, second, lab.alice), "the first authority is trusted no more")
        for writer in writers:
            writer.wait_for(WRITES_PER_STEP)
        return f"{sum(len(writer.acknowledged) for writer in writers)} writes"


@contextlib.contextmanager
def writing(server: Server, lab: Lab, trust: str) -> Iterator[list[EphemeralWriter]]:
    options = kazoo_options(Way(secure_port(server), lab.ca, lab.alice)) | {"ca": trust}
    writers: list[EphemeralWriter] = []
    try:
        for number in range(WRITERS):
            writers.append(EphemeralWriter(options, number))
        yield writers
    finally:
        for writer in writers:
            writer.end()


def accepts(server: Server, trust: Authority, leaf: Leaf) -> bool:
    """Whether both ends trust each other. With TLS 1.3 a client hears of its refusal when it reads."""
    try:
        with secured(secure_port(server), trust, leaf) as to:
            to.sendall(b"ruok")
            return to.recv(4) == b"imok"
    except OSError:
        return False
