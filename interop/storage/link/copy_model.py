"""Generates subtrees, and reads copies of them without the code that has made those."""

import json
import random
import socket
import subprocess
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, require
from harness.proxies import forward, shut_down
from storage.changes.follower import environment

from .linked import superuser, zooid

type Acl = tuple[tuple[int, str, str], ...]
type NodeType = Literal["persistent", "container", "ttl", "ephemeral"]

NO_NODE, NO_AUTH = -101, -102
TTL_MS = 3_600_000
NAMES = ("a", "a b", "a-b", "@data", "@", ".git", "k~", "#x#", "é", "東京", "%2F", "0412345678", "order-0000900000")
VALUES = (None, b"", b"text\n", b"\xff\x00", "größe".encode())
OPEN: Acl = ((31, "world", "anyone"),)
PUBLIC_ACLS: Sequence[Acl] = (OPEN, OPEN, ((1, "world", "anyone"),), ((17, "world", "anyone"),), ((3, "ip", "127.0.0.1"),))
"""A client without a login can read all of these."""
PRIVATE_ACLS: Sequence[Acl] = (((31, "ip", "192.0.2.1"),), ((31, "digest", "bob:abcdefghijklmnopqrstuvwxyz0="),))
RULES = ("ip:192.0.2.1:cdrwa", "digest:bob:abcdefghijklmnopqrstuvwxyz0=:cdrwa", "world:anyone:r")


@dataclass(frozen=True)
class Node:
    """What a copy must keep."""

    data: bytes | None
    acl: Acl
    type: NodeType
    counter: int


@dataclass
class Subtree:
    """Nodes and subtree ACLs by relative path, parents first."""

    nodes: dict[str, Node] = field(default_factory=dict)
    rules: dict[str, str] = field(default_factory=dict)


def children_of(paths: Sequence[str], parent: str) -> list[str]:
    return [path for path in paths if path and path.rpartition("/")[0] == parent]


def generate(chance: random.Random, *, is_public: bool, has_rules: bool, is_large: bool) -> Subtree:
    """A large one needs several transactions."""
    paths = [""]
    for _ in range(chance.randrange(3, 14)):
        path = f"{chance.choice(paths)}/{chance.choice(NAMES)}"
        paths += [] if path in paths else [path]
    tree = Subtree()
    for path in paths:
        children = len(children_of(paths, path))
        types: list[NodeType] = ["persistent", "persistent", "container", "ttl"]
        node_type = "ephemeral" if not children and chance.random() < 0.05 else chance.choice(types)
        deleted = 0 if node_type == "ephemeral" else chance.choice((0, 0, 0, 2, 130))
        acl = chance.choice([*PUBLIC_ACLS, *([] if is_public else PRIVATE_ACLS)])
        tree.nodes[path] = Node(chance.choice(VALUES), acl, node_type, children + deleted)
        if has_rules and not path[-10:].isdigit() and chance.random() < 0.3:
            tree.rules[path] = chance.choice(RULES)
    if is_large:
        root = tree.nodes[""]
        tree.nodes[""] = Node(root.data, root.acl, root.type, root.counter + 3)
        tree.nodes |= {f"/large-{number}": Node(b"x" * 300_000, OPEN, "persistent", 0) for number in range(3)}
    return tree


def plant(ensemble: Ensemble, client: wire.Session, root: str, tree: Subtree) -> None:
    """Creates the subtree. Its ephemeral nodes belong to `client`."""
    for path, node in tree.nodes.items():
        at, acl = root + path, list(node.acl)
        if node.type == "ttl":
            client.call(wire.TTL, wire.create_ttl(at, node.data, acl, TTL_MS))
        elif node.type == "container":
            client.call(wire.CONTAINER, wire.create(at, node.data, acl, wire.AS_CONTAINER))
        else:
            client.create(at, node.data, acl, wire.EPHEMERAL if node.type == "ephemeral" else wire.PERSISTENT)
        step = [(wire.CREATE, wire.create(f"{at}/gone")), (wire.DELETE, wire.versioned(f"{at}/gone"))]
        if deleted := node.counter - len(children_of(list(tree.nodes), path)):
            client.call(wire.MULTI, wire.multi(step * deleted))
    for path, rule in tree.rules.items():
        done = zooid("subtree-acl", "set", root + path, rule, "--data-dir", ensemble.members[0].data)
        require(done.returncode == 0, done.stderr)


def observe(ensemble: Ensemble, root: str) -> dict[str, Node]:
    """Reads a subtree. No standard request reveals a node's type, so those come from the server's log."""
    client, found, waiting = superuser(ensemble), {}, [""]
    shown = zooid("show", root, "--recursive", "--json", "--data-dir", ensemble.members[0].data)
    stored = {it["path"]: it for it in map(json.loads, shown.stdout.splitlines())}
    while waiting and client.exists(root):
        path = waiting.pop()
        data, stat = client.read(root + path)
        acl = tuple(client.call(wire.GET_ACL, wire.buffer(root + path)).acl())
        node = stored[root + path]
        require(node.get("ttl_ms", TTL_MS) == TTL_MS, f"the TTL has changed: {node}")
        found[path] = Node(data, acl, node["type"], (stat["cversion"] + stat["numChildren"]) // 2)
        waiting += [f"{path}/{name}" for name in client.children(root + path)]
    client.close()
    return found


def readable(ensemble: Ensemble, root: str, paths: Sequence[str]) -> set[str]:
    """Returns the nodes whose data a client without a login gets."""
    client = ensemble.members[0].client()
    replies = client.pipeline((wire.GET, wire.reading(root + path)) for path in paths)
    client.close()
    require(all(reply.code in (0, NO_NODE, NO_AUTH) for reply in replies), "a read has failed")
    return {path for path, reply in zip(paths, replies, strict=True) if reply.code == 0}


class Interrupter:
    """A proxy that kills a command once the server has received a number of its writes to the socket."""

    def __init__(self, port: int, steps: int) -> None:
        self._port, self._steps = port, steps
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._relays: list[threading.Thread] = []

    def start(self, words: Sequence[str]) -> subprocess.Popen[str]:
        self._process = subprocess.Popen(words, env=environment(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self._acceptor = threading.Thread(target=self._accept)
        self._acceptor.start()
        return self._process

    def finish(self) -> str:
        """Waits until the command has ended and the server has closed its connections. Returns its output."""
        try:
            return self._process.communicate(timeout=DEADLINE_S)[0]
        finally:
            self._process.kill()
            shut_down(self._listener)
            for thread in (self._acceptor, *self._relays):
                thread.join()
            self._listener.close()

    def _accept(self) -> None:
        while True:
            try:
                client = self._listener.accept()[0]
            except OSError:
                return
            self._relays.append(threading.Thread(target=self._relay, args=(client,)))
            self._relays[-1].start()

    def _relay(self, client: socket.socket) -> None:
        with client, socket.create_connection(("127.0.0.1", self._port)) as server:
            for stream in (client, server):
                stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=forward, args=(server, client))
            replies.start()
            try:
                while self._steps > 0 and (data := client.recv(1 << 20)):
                    server.sendall(data)
                    self._steps -= 1
                if self._steps <= 0:
                    self._process.kill()
                server.shutdown(socket.SHUT_WR)
            except OSError:
                shut_down(client, server)
            replies.join()
