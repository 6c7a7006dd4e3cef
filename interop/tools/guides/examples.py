"""Extracts the examples from the help, and runs them in a shell on the hosts of packaged.py."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from harness import network
from harness.expect import DEADLINE_S, Failure, eventually, require, same
from harness.hosts.packaged import HERE, HOSTS, PROGRAMS, ROOT, Site, overlay
from harness.server import ZOOID
from tools.book import reference

ALIASES = {"a": "zk1", "b": "zk2", "a1": "zk1", "a2": "zk2", "a3": "zk3", "b1": "zk4", "b2": "zk4", "b3": "zk4", "c1": "zk5", "zk1.example": "zk1"}
TERMINATED = 128 + signal.SIGTERM
STAND_INS = Path("/dev/shm/stand-ins")
SCRIPTS = {
    **dict.fromkeys(["report.sh", "backup.sh", "import.sh", "load-data.sh", "nginx", "ssh"], ""),
    **dict.fromkeys(["worker.sh", "nft", "ncdu"], "cat"),
    **dict.fromkeys(["worker", "api-server"], "exec sleep infinity"),
    "web-server": "touch health && exec python3 -m http.server --bind 127.0.0.1 80",
    "systemctl": f'[ "$2" = app ] || exec {PROGRAMS}/systemctl "$@"',
}
"""The user's own programs. Each first prints `ran NAME ARGUMENTS`."""


def extract() -> list[str]:
    """The distinct examples of all commands, without the explanations beside and below them."""
    zooid, found = Path(ZOOID), []
    for names in reference.command_groups(zooid).values():
        for command in (command for name in names for command in reference.walk(zooid, name)):
            text = f"{command.description}\n{command.footer}"
            require("\n  zooid " not in reference.EXAMPLES.sub("", text), f"`{command.name}` has an example outside `Examples:`")
            for listing in reference.EXAMPLES.findall(text):
                found += re.findall(r"^  (\S(?:\\\n +|.)*?)(?:  .*)?$", listing, re.M)
    return list(dict.fromkeys(found))


def matches(selector: str, example: str) -> bool:
    """A selector is a regular expression for the first words of an example, or for those after `zooid`."""
    return bool(re.search(rf"(?:^|zooid )(?:{selector})(?![\w-])", example))


def prepare() -> None:
    """Adds the examples' host names, directories and programs to the namespaces of `packaged.prepare`."""
    overlay("/mnt")
    for directory in ("/etc/zookeeper", "/etc/nginx", "/etc/bash_completion.d", "/var/lib/zookeeper", "/mnt/app", STAND_INS):
        os.makedirs(directory, exist_ok=True)
    addresses = {host: [network.address(number)] for number, host in enumerate(HOSTS, 1)}
    network.set_hosts({"localhost": ["127.0.0.1"]} | addresses | {alias: addresses[host] for alias, host in ALIASES.items()})
    for name, script in SCRIPTS.items():
        (STAND_INS / name).write_text(f'#!/bin/sh\necho ran {name} "$@"\n{script}\n')
        (STAND_INS / name).chmod(0o755)


class Job:
    """A command line in a process group of its own. Without a host, it runs on the workstation."""

    def __init__(self, line: str, host: str | None, env: Mapping[str, str], log: Path) -> None:
        self.line, self.log = line, log
        # The trap makes the shell outlive SIGTERM, and report the command's exit code.
        script = f"set -eo pipefail; trap : TERM; {line}"
        shell = [str(HERE / "programs/ssh"), host] if host else ["bash", "-c"]
        with log.open("wb") as output:
            self._process = subprocess.Popen([*shell, script], env=env, cwd=env.get("HOME"), process_group=0,
                                             stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        self.pid = self._process.pid
        self.root = f"/proc/{self.pid}/root"
        """The root directory with the job's own mounts."""

    def __str__(self) -> str:
        return f"`{self.line}` (exit code {self._process.poll()}): {self.output()[-1000:]}"

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def expect(self, pattern: str) -> None:
        """Waits until the output matches."""
        eventually(lambda: self._process.poll() is not None or re.search(pattern, self.output()), lambda: f"{pattern!r} from {self}")
        require(re.search(pattern, self.output()), f"no {pattern!r} from {self}")

    def is_running(self) -> bool:
        return self._process.poll() is None

    def exit_code(self) -> int:
        """Waits for the command's end."""
        try:
            return self._process.wait(DEADLINE_S)
        except subprocess.TimeoutExpired:
            raise Failure(f"no exit of {self}") from None

    def wait(self, code: int = 0) -> None:
        require(self.exit_code() == code, f"expected exit code {code} from {self}")

    def terminate(self) -> None:
        require(self.is_running(), f"early exit of {self}")
        os.killpg(self._process.pid, signal.SIGTERM)

    def stop(self, code: int = 0) -> None:
        self.terminate()
        self.wait(code)

    def kill(self) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()


class Shell:
    """Root's shell, by default on zk1, with the workstation's contexts. It collects the failures of examples for `verify`."""

    def __init__(self, site: Site, examples: Iterable[str], substitutions: Mapping[str, str]) -> None:
        self.home = ROOT / "zk1/home"
        self.values: dict[str, str] = {}
        """The values of the placeholders in the substitutions."""
        self.env = {
            "SITE": str(ROOT),
            "PATH": f"{STAND_INS}:{PROGRAMS}:{os.environ['PATH']}",
            "XDG_CONFIG_HOME": str(site.home / ".config"),
            # The local time is between 18:00 and 19:00, so the examples' times of day have passed.
            "TZ": f"LOCAL{time.gmtime().tm_hour - 18:+}",
        }
        self._pending, self._substitutions = list(examples), substitutions
        self._jobs: list[Job] = []
        self._failures: list[str] = []
        self._mounts: list[str] = []
        (self.home / "zoo.cfg").symlink_to("/etc/zooid/zoo.cfg")

    def mount_apache_paths(self) -> None:
        """Shows zk1's current directories at the paths of Apache ZooKeeper's package too."""
        for source, target in (("conf", "/etc/zookeeper"), ("data", "/var/lib/zookeeper")):
            network.command("mount", "--bind", str(ROOT / "zk1" / source), target)
            self._mounts.append(target)

    def spawn(self, line: str, host: str = "zk1") -> Job:
        self._jobs.append(Job(line, host, self.env, ROOT / f"job-{len(self._jobs)}.log"))
        return self._jobs[-1]

    def run(self, line: str, host: str = "zk1") -> str:
        """Runs a command that is not an example."""
        job = self.spawn(line, host)
        job.wait()
        return job.output().strip()

    def poll(self, condition: str, host: str = "zk1") -> None:
        """Repeats a command until it succeeds."""
        self.run(f"until {condition}; do sleep 0.5; done", host)

    def take(self, selector: str) -> list[str]:
        """The matching examples that have not run yet, in the help's order and after substitution."""
        selected = [example for example in self._pending if matches(selector, example)]
        require(selected, f"no remaining example matches {selector!r}")
        self._pending = [example for example in self._pending if example not in selected]
        pattern = "|".join(map(re.escape, self._substitutions))
        return [re.sub(pattern, lambda found: self._substitutions[found[0]].format(**self.values), line) for line in selected]

    def examples(self, *selectors: str, prints: str = "", code: int = 0, host: str = "zk1", input: str = "") -> None:
        """Runs all matching examples to their end."""
        for line in (line for selector in selectors for line in self.take(selector)):
            with self._collect_failure():
                job = self.spawn(f"{line} <<< {shlex.quote(input)}" if input else line, host)
                job.wait(code)
                job.expect(prints)

    @contextlib.contextmanager
    def background(self, selector: str, code: int = 0, exits: bool = False) -> Iterator[Job]:
        """Runs one example during a block. Afterwards it gets SIGTERM, unless it `exits` by itself."""
        lines = self.take(selector)
        require(len(lines) == 1, f"several examples match {selector!r}: {lines}")
        job = self.spawn(lines[0])
        with self._collect_failure():
            yield job
            (job.wait if exits else job.stop)(code)
        job.kill()

    def follow(self, selector: str, prints: str, code: int = TERMINATED) -> None:
        """Runs one example until its output matches."""
        with self.background(selector, code) as job:
            job.expect(prints)

    @contextlib.contextmanager
    def _collect_failure(self) -> Iterator[None]:
        try:
            yield
        except Failure as failure:
            self._failures.append(str(failure))

    def verify(self) -> None:
        require(not self._failures, "\n".join(self._failures))
        same(self._pending, [], "examples that did not run")

    def close(self) -> None:
        for job in self._jobs:
            job.kill()
        for target in self._mounts:
            network.command("umount", "--lazy", target)
