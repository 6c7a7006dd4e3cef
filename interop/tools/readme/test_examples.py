"""Pastes the `bash` blocks of README.md and docs/ into an interactive shell and checks their output.

`harness.manual` describes the format of the expected output.
Each page runs in a new directory and network namespace, so the default ports are free. `cargo build` is a no-op,
because the binary is already in place, and `python3` has kazoo. The README may use no other programs than `BASIC`.
"""

import fcntl
import os
import pty
import re
import select
import shutil
import sys
import tempfile
import time
from pathlib import Path

import pytest
from harness import manual, server
from harness.expect import Failure
from harness.process import kill_pid_namespace

pytestmark = pytest.mark.root

REPO = Path(server.REPO)
ZOOID = Path(server.ZOOID).resolve()
SHELLS = {
    "bash": ["bash", "--norc", "--noprofile", "--noediting", "-i"],
    "zsh": ["zsh", "-f", "-i", "+Z", "+o", "prompt_sp", "+o", "prompt_cr"],
}
DEADLINE_S = 60
"""Timeout for one block."""
BASIC = ("awk", "cat", "grep", "mkdir", "sleep", "stty")
"""Programs that every system provides."""

CARGO = """#!/bin/sh
[ "$1" = build ] || { echo "cargo $*: not expected here" >&2; exit 1; }
"""


class Terminal:
    """An interactive shell on a pseudo-terminal."""

    def __init__(self, shell: str, directory: Path, path: str) -> None:
        separate = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        program, *options = SHELLS[shell]
        words = [*separate, "sh", "-c", 'ip link set lo up && export PATH="$0" && exec "$@"', path,
                 shutil.which(program) or program, *options]
        self.text = ""
        self.process, self.fd = pty.fork()
        if self.process == 0:
            os.chdir(directory)
            env = {"PATH": os.environ["PATH"], "HOME": str(directory), "TERM": "dumb", "PS1": "", "PS2": ""}
            os.execvpe(words[0], words, env)
        self.run("stty -echo; PS1= PS2= PROMPT=\n")

    def run(self, commands: str) -> str:
        """Runs the commands and returns their output."""
        os.write(self.fd, f"{commands}echo 'done' here\n".encode())
        end = time.monotonic() + DEADLINE_S
        while "done here\n" not in self.text:
            if not select.select([self.fd], [], [], max(0.0, end - time.monotonic()))[0]:
                raise Failure(f"not done after {DEADLINE_S} s: {self.text}")
            self.text += os.read(self.fd, 65536).decode().replace("\r", "")
        # zsh may report finished jobs after the marker.
        text, self.text = self.text.split("done here\n", 1)
        # Drop job control messages: `[1] 4711`, `[1]+  Done ...`.
        return "".join(f"{line}\n" for line in text.splitlines() if not re.match(r"\[\d+\]", line))

    def close(self) -> None:
        kill_pid_namespace(self.process)
        os.close(self.fd)
        os.waitpid(self.process, 0)


PAGES = [page for page in (REPO / "README.md", *sorted(REPO.glob("docs/*/*.md"))) if manual.steps(page, "bash")]
assert PAGES, "no page has a `bash` block"


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(REPO)))
def test_page(page: Path, shell: str) -> None:
    blocks = manual.steps(page, "bash")
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "target/release").mkdir(parents=True)
        (directory / "target/release/zooid").symlink_to(ZOOID)
        (directory / "bin").mkdir()
        for program, script in {"cargo": CARGO, "python3": f'#!/bin/sh\nexec {sys.executable} "$@"\n'}.items():
            path = directory / "bin" / program
            path.write_text(script)
            path.chmod(0o755)
        for program in BASIC:
            (directory / "bin" / program).symlink_to(shutil.which(program) or program)
        others = "" if page.name == "README.md" else f":{os.environ['PATH']}"
        terminal = Terminal(shell, directory, f"{directory}/bin{others}")
        try:
            for step in blocks:
                got = terminal.run(step.command)
                if manual.match(got, step.output) is None:
                    raise Failure(f"{step.command}printed {got!r}, not {step.output!r}")
        finally:
            terminal.close()


@pytest.mark.parametrize("shell", SHELLS)
def test_no_process_outlives_its_terminal(shell: str, folder: str) -> None:
    terminal = Terminal(shell, Path(folder), os.environ["PATH"])
    try:
        # A process that has much memory to free exits late. It releases its locks after that.
        holder = "import os, signal; memory = b'x' * (256 << 20); os.fork() and os._exit(0); signal.pause()"
        assert terminal.run(f'nohup flock lock {sys.executable} -c "{holder}" >/dev/null 2>&1; flock -n lock true; echo $?\n') == "1\n"
    finally:
        terminal.close()
    with open(Path(folder, "lock")) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
