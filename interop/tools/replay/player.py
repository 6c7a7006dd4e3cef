"""Runs the steps of a scenario on the hosts of the guides, and compares their results with the record."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.expect import Failure, eventually
from harness.hosts import packaged
from harness.hosts.packaged import HOSTS, PROGRAMS, ROOT, Site
from server.interface.responses import shape
from tools.guides import examples
from tools.guides.examples import Job

from .scenario import Step

FAILURES, JSON_INPUT, TRANSCRIPT = ROOT / "failures", ROOT / "json", ROOT / "transcript"
# As in a terminal, a pasted page continues after a failure.
PASTE = f"set +e +o pipefail; trap 'echo line $LINENO exits with $? >> {FAILURES}' ERR; "
# The script that every shell reads first. It keeps a copy of the JSON that an example pipes to jq.
PROFILE = f"""jq() {{ tee -a {JSON_INPUT} | command jq "$@"; }}
python3() {{ {shlex.quote(sys.executable)} "$@"; }}
"""


def prepare() -> None:
    """Sets up new namespaces. Apache ZooKeeper's paths lead to each host's own directories."""
    packaged.prepare()
    examples.prepare()
    for parent in (Path("/etc"), Path("/var/lib")):
        # Both parents are overlays, so the machine keeps its own directories.
        shutil.rmtree(parent / "zookeeper")
        (parent / "zookeeper").symlink_to("zooid")


def json_keys(text: str) -> set[str]:
    """Returns the keys and types of each JSON object or array that starts a line."""
    keys: set[str] = set()
    for start in re.finditer(r"^[\[{]", text, re.M):
        with contextlib.suppress(ValueError):
            keys.update(shape(json.JSONDecoder().raw_decode(text, start.start())[0]))
    return keys


@dataclass
class Result:
    code: int
    output: str
    keys: set[str]
    failures: list[str]

    def differences(self, step: Step) -> Iterator[str]:
        if self.code != int(step.value("exit") or 0):
            yield f"exit code {self.code}, not {step.value('exit') or 0}"
        yield from (f"no output matches {pattern!r}" for pattern in step.values("prints") if not re.search(pattern, self.output, re.M))
        # Any type satisfies a key that was null.
        present = self.keys | {f"{key.rpartition(' ')[0]} present" for key in self.keys}
        yield from (f"no JSON key {key}" for key in step.values("json") if key not in present)
        if self.failures != step.values("failures"):
            yield f"failures {self.failures}, not {step.values('failures')}"


class Player:
    """Freshly installed hosts whose shells have the functions of one release's setup.sh."""

    def __init__(self, release: Path) -> None:
        self._site = Site()
        self._jobs: list[Job] = []
        (ROOT / "profile").write_text(PROFILE + (release / "setup.sh").read_text())
        self._env = {
            "BASH_ENV": str(ROOT / "profile"),
            "HOME": str(self._site.home),
            "PATH": f"{packaged.HERE}/programs:{examples.STAND_INS}:{PROGRAMS}:{os.environ['PATH']}",
            "SITE": str(ROOT),
            "TRANSCRIPT": str(TRANSCRIPT),
            # The local time is between 18:00 and 19:00, so the examples' times of day have passed.
            "TZ": f"LOCAL{time.gmtime().tm_hour - 18:+}",
        }

    def run(self, step: Step) -> Result:
        results = []

        def is_final() -> bool:
            results.append(self._run_once(step))
            return step.value("mode") != "poll" or not any(results[-1].differences(step))

        eventually(is_final, lambda: describe(step, results[-1]))
        return results[-1]

    def _run_once(self, step: Step) -> Result:
        for file in (FAILURES, JSON_INPUT):
            file.write_text("")
        job = self._start(script(step), step.host)
        if condition := step.value("until"):
            check = f"OUTPUT={job.log} PID={job.pid}; {condition}"
            eventually(lambda: not job.is_running() or self._start(check, step.host).exit_code() == 0, lambda: f"`{condition}` for {job}")
            job.terminate()
        code, output = job.exit_code(), job.output()
        with TRANSCRIPT.open("a") as transcript:
            transcript.write(output)
        return Result(code, output, json_keys(f"{output}\n{JSON_INPUT.read_text()}"), FAILURES.read_text().splitlines())

    def _start(self, line: str, host: str | None) -> Job:
        self._jobs.append(Job(line, host, self._env, ROOT / f"job-{len(self._jobs)}.log"))
        return self._jobs[-1]

    def close(self) -> None:
        for job in self._jobs:
            job.kill()
        for host in HOSTS:
            eventually(lambda: not kill_processes(host), f"the processes on {host} end")
        self._site.close()


def kill_processes(host: str) -> int:
    """Ends what the steps have left in the background on one of the site's hosts. Returns the number of processes."""
    pids = subprocess.check_output(["ip", "netns", "pids", host]).split()
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)
    return len(pids)


def script(step: Step) -> str:
    line = step.command
    for replacement in step.values("replace"):
        placeholder, _, value = replacement.partition(" ")
        line = line.replace(placeholder, value)
    if text := step.value("input"):
        line += f" <<< {shlex.quote(text)}"
    return PASTE + line if step.value("mode") == "paste" else line


def describe(step: Step, result: Result) -> str:
    return f"`{step.command.splitlines()[0]}`: {'; '.join(result.differences(step))}\n{result.output[-1000:]}"


def play(release: Path, steps: Iterable[Step]) -> Iterator[tuple[Step, Result]]:
    with contextlib.closing(Player(release)) as player:
        for step in steps:
            if not step.value("skip"):
                yield step, player.run(step)


def differences(results: Iterable[tuple[Step, Result]]) -> list[str]:
    """Describes every step that differs from its record, up to the first that times out."""
    found = []
    try:
        for step, result in results:
            if any(result.differences(step)):
                found.append(describe(step, result))
    except Failure as timeout:
        found.append(str(timeout))
    return found
