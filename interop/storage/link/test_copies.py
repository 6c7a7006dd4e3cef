"""Every command that copies a subtree makes an exact and equally private copy, or loses and exposes nothing.

`--rounds` is the number of generated subtrees for each command and target."""

import contextlib
import functools
import itertools
import json
import random
import signal
from dataclasses import replace

import pytest

from harness import wire
from harness.expect import eventually
from harness.server import ZOOID
from storage.changes.follower import PASSWORD

from .copy_model import Interrupter, children_of, generate, observe, plant, readable
from .linked import admin_addresses, standalone, superuser, zooid

SUPER = ("--auth", f"digest:super:{PASSWORD}")
NUMBERS = itertools.count()
IN_PLACE = ("cp", "mv", "undo")
UNINTERRUPTED = 1 << 30


@pytest.fixture(scope="module")
def servers(module_folder):
    """Returns a function that starts each server on first use."""
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda name, kind: stack.enter_context(standalone(kind, f"{module_folder}/{name}-{kind}")))


def session(link_state):
    return json.loads(link_state or b"{}").get("session")


class Case:
    """One subtree in `source`, and the command that copies it to `target`."""

    def __init__(self, command, source, target, chance, folder):
        self.command, self.source, self.target = command, source, target
        self.name = f"case-{next(NUMBERS)}"
        self.root = f"/{self.name}"
        self.to = self.root if command in ("restore", "undo") else f"{self.root}-copy"
        self.file = f"{folder}/{self.name}{command.removeprefix('import')}"
        # Links and undo need the permissions that the ACLs grant, and mv must delete the source.
        is_anonymous = command not in ("link", "undo", "mv") and chance.random() < 0.35
        self.login = () if is_anonymous else SUPER
        has_rules = not is_anonymous and not source.members[0].is_java and chance.random() < 0.5
        is_large = command != "undo" and chance.random() < 0.3
        self.tree = generate(chance, is_public=is_anonymous, has_rules=has_rules, is_large=is_large)
        self.client = superuser(source)
        plant(source, self.client, self.root, self.tree)
        assert observe(source, self.root) == self.tree.nodes
        self.paths, self.link_state = list(self.tree.nodes), b""
        self.public = readable(source, self.root, self.paths)
        if command.startswith("import"):
            done = zooid("cli", "--server", source.connect_string, *self.login, "export", self.root, self.file)
            assert done.returncode == 0, done.stderr
        elif command == "undo":
            deletes = [(wire.DELETE, wire.versioned(self.root + path)) for path in reversed(self.paths)]
            self.zxid = self.client.call(wire.MULTI, wire.multi(deletes)).zxid

    def words(self, address):
        shell = ["cli", "--server", address, *self.login]
        data = ["--data-dir", self.source.members[0].data]
        match self.command:
            case "cp" | "mv":
                return [*shell, self.command, "-r", self.root, self.to]
            case "restore":
                return ["restore", *data, "--into", address, "--path", self.root, "--keep-new", *self.login]
            case "undo":
                return ["undo", hex(self.zxid), *data, "--server", address, "--assume-same-ensemble", *self.login]
            case "link":
                ends = ["--from", admin_addresses(self.source), "--from-user", "super", "--to", address, *SUPER]
                return ["link", "run", "--name", self.name, "--map", f"{self.root}={self.to}", *ends]
        return [*shell, "import", self.file, self.to]

    def expected(self):
        """Returns the copy, or `None` if the command must refuse."""
        nodes, is_java = self.tree.nodes, self.target.members[0].is_java
        copy = {path: node for path, node in nodes.items() if node.type != "ephemeral"}
        if self.command in ("mv", "undo") and copy != nodes or self.command == "mv" and self.tree.rules:
            return None
        # A link cannot know the ACLs of future nodes.
        is_open = [any(perms & 1 and scheme == "world" for perms, scheme, _ in node.acl) for node in copy.values()]
        exposed = [path for path, by_acl in zip(copy, is_open, strict=True) if (by_acl or self.command == "link") and self.is_ruled(path)]
        if self.command == "link":
            exposed += [path for path in self.tree.rules if self.is_ruled(path)]
        if exposed and self.command != "undo" and (is_java or self.command == "cp"):
            return None
        if is_java and self.command in ("cp", "mv"):
            return {path: replace(node, type="persistent") for path, node in copy.items()}
        if self.command == "link":
            # Raising the counter of an empty container would get it deleted.
            empty = [path for path, node in copy.items() if node.type == "container" and not children_of(list(copy), path)]
            copy |= {path: replace(copy[path], counter=0) for path in empty}
        return copy

    def is_ruled(self, path):
        above = [top for top in self.tree.rules if f"{path}/".startswith(f"{top}/")]
        return bool(above) and not self.tree.rules[max(above, key=len)].startswith("world")

    def run(self, steps):
        """Returns the exit code and the output."""
        proxy = Interrupter(self.target.members[0].port, steps)
        process = proxy.start([ZOOID, *self.words(proxy.address)])
        try:
            if self.command == "link":
                self.stop_link_after_copy(process)
        finally:
            output = proxy.finish()
        return process.returncode, output

    def stop_link_after_copy(self, process):
        client, node = superuser(self.target), f"/zooid/links/{self.name}"

        def state():
            return client.get(node) if client.exists(node) else b""

        earlier = self.link_state
        try:
            eventually(lambda: process.poll() is not None or b'"copies":1' in (now := state()) and session(now) != session(earlier), "the link ends or has copied")
        finally:
            process.terminate()
        process.wait()
        self.link_state = state()
        # The next instance need not wait for the session of a killed one.
        for name in client.children(f"{node}/lock") if client.exists(f"{node}/lock") else []:
            with contextlib.suppress(wire.Refused):
                client.delete(f"{node}/lock/{name}")
        client.close()

    def check_safety(self, context):
        """Returns the target's nodes."""
        copy = observe(self.target, self.to)
        # Every client of this test has the address 127.0.0.1, so its grants say nothing about other clients.
        is_for_anyone = {path for path, node in self.tree.nodes.items() if all(name != "127.0.0.1" for *_, name in node.acl)}
        assert readable(self.target, self.to, self.paths) & is_for_anyone <= self.public, context
        if self.command != "undo":
            original = observe(self.source, self.root)
            assert self.command == "mv" or original == self.tree.nodes, context
            for path, node in self.tree.nodes.items():
                left = original.get(path) or copy[path]
                assert (left.data, left.acl) == (node.data, node.acl), context
        return copy


@pytest.mark.parametrize("kind", ["z", pytest.param("j", marks=pytest.mark.java)])
@pytest.mark.parametrize("command", ["cp", "mv", "import.json", "import.tar", "import/", "restore", "undo", "link"])
def test_a_copy_is_exact_or_harmless(command, kind, servers, folder, seed, rounds, sampled):
    target = servers("target", kind)
    source = target if command in IN_PLACE else servers("source", "z")
    chance = random.Random(f"{seed} {command} {kind}")
    for _ in range(rounds or (2 if sampled else 6)):
        case = Case(command, source, target, chance, folder)
        expected = case.expected()
        steps = chance.choice((UNINTERRUPTED, chance.randrange(1, 25), chance.randrange(1, 70)))
        code, output = case.run(steps)
        context = f"{case.tree.rules} {case.login} after {steps} steps: {code} {output}"
        copy = case.check_safety(context)
        if code == -signal.SIGKILL and command in ("mv", "undo") and copy:
            # These do not resume by themselves.
            continue
        if code == -signal.SIGKILL:
            code, output = case.run(UNINTERRUPTED)
            context += f", resumed: {code} {output}"
            copy = case.check_safety(context)
        assert (code, copy) == ((1, {}) if expected is None else (0, expected)), context
        if command == "mv" and code == 0:
            assert not observe(source, case.root), context
        case.client.close()
