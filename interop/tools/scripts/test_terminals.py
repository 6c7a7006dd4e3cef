"""Commands on a terminal: keys reach them, and shells see how they ended.

These tests fork, which is only safe without other threads, so they run after the pool has finished.
"""

import os
import pty
import select
import time
from pathlib import Path

from harness.expect import DEADLINE_S, Failure, eventually, require, same
from harness.server import ZOOID

from .tool import TIMEOUT_MS, Tool, gone

CTRL_C, CTRL_Z = b"\x03", b"\x1a"


class Terminal:
    """A program on a terminal of its own."""

    def __init__(self, tool: Tool, *words: str) -> None:
        environment = {**tool.environment, "PS1": "", "PATH": f"{os.path.dirname(ZOOID)}:{os.environ['PATH']}"}
        self.text = ""
        self.process, self.fd = pty.fork()
        if self.process == 0:
            os.chdir(tool.folder)
            os.execvpe(words[0], words, environment)

    def __enter__(self) -> "Terminal":
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self.fd)

    def type(self, keys: bytes) -> None:
        os.write(self.fd, keys)

    def until(self, wanted: str) -> str:
        """What is shown up to these words."""
        end = time.monotonic() + DEADLINE_S
        while wanted not in self.text:
            if not select.select([self.fd], [], [], max(0.0, end - time.monotonic()))[0]:
                raise Failure(f"{wanted!r} is not shown, but {self.text!r}")
            try:
                self.text += os.read(self.fd, 65536).decode().replace("\r", "")
            except OSError:
                raise Failure(f"it ended without {wanted!r}: {self.text!r}") from None
        shown, self.text = self.text.split(wanted, 1)
        return shown

    def code(self) -> int:
        """How it ended; less than 0 is a signal."""
        return os.waitstatus_to_exitcode(os.waitpid(self.process, 0)[1])


def test_a_command_reads_what_is_typed(tool: Tool) -> None:
    with Terminal(tool, ZOOID, "lock", "/typed", "--", "sh", "-c", 'echo ready; read word; echo "got <$word>"') as terminal:
        terminal.until("ready\n")
        terminal.type(b"some words\n")
        terminal.until("got <some words>")
        same(terminal.code(), 0)


def test_ctrl_c_keeps_the_lock_for_a_slow_worker_until_a_second_one(tool: Tool) -> None:
    # A background process of a script ignores SIGINT.
    script = "sh -c 'echo $$ > worker; exec sleep 600' & echo ready; read never"
    with Terminal(tool, ZOOID, "lock", "/slow-keys", "--", "sh", "-c", script) as terminal:
        terminal.until("ready\n")
        worker = tool.file("worker")
        terminal.type(CTRL_C)
        terminal.until("keeping /slow-keys until these processes exit")
        tool.run("lock", "--no-wait", "/slow-keys", "true", code=1)
        terminal.type(CTRL_C)
        same(terminal.code(), -2)
    gone(worker)
    same(tool.line("/slow-keys"), [])


def test_ctrl_c_ends_the_script_around_it(tool: Tool) -> None:
    # A shell that is about to start a program would only note a Ctrl-C, and wait for the program.
    script = "zooid lock /keys -- sh -c 'echo ready; read never'; touch went-on"
    with Terminal(tool, "bash", "-c", script + "; true") as terminal:
        terminal.until("ready\n")
        terminal.type(CTRL_C)
        same(terminal.code(), -2)
    require(not (tool.folder / "went-on").exists(), "the script went on")
    same(tool.line("/keys"), [])


def test_ctrl_c_can_be_handled_by_the_command(tool: Tool) -> None:
    step = 'trap "echo once; exit 5" INT; echo ready; while :; do sleep 0.1; done'
    with Terminal(tool, ZOOID, "lock", "/handled", "--", "sh", "-c", step) as terminal:
        terminal.until("ready\n")
        terminal.type(CTRL_C)
        terminal.until("once\n")
        same(terminal.code(), 5)


def test_a_pipeline_shares_the_terminal(tool: Tool) -> None:
    script = "zooid lock /pipe -- echo from-left | sh -c 'read left; read typed </dev/tty; echo \"$left and $typed\"'"
    with Terminal(tool, "bash", "-c", script + "; true") as terminal:
        terminal.type(b"from-right\n")
        terminal.until("from-left and from-right")
        same(terminal.code(), 0)


def wait_until_stopped(pid: int) -> None:
    """The shell hears of its own child alone. Until the command of that one stands still, too, it takes the next key."""
    state = Path(f"/proc/{pid}/stat")
    eventually(lambda: state.read_text().rsplit(")", 1)[1].split()[0] == "T", "the command is stopped")


def test_stopped_job_resumes_or_has_lost_the_lock(tool: Tool) -> None:
    with Terminal(tool, "bash", "--norc", "--noprofile", "--noediting", "-i") as terminal:
        terminal.type(b"stty -echo; PS1=; echo shell is ready\n")
        terminal.until("\nshell is ready\n")
        terminal.type(b"zooid lock /stopped -- sh -c 'echo $$ > first; echo began; read word; echo got $word'\n")
        terminal.until("began\n")
        terminal.type(CTRL_Z)
        terminal.until("Stopped")
        terminal.until("got $word'\n")
        wait_until_stopped(int(tool.file("first")))
        terminal.type(b"fg\n")
        terminal.until("got $word'\n")
        terminal.type(b"it\n")
        terminal.until("got it\n")

        terminal.type(f"zooid lock --timeout={TIMEOUT_MS} /stopped -- sh -c 'echo $$ > pid; read word; echo wrong'\n".encode())
        pid = int(tool.file("pid"))
        terminal.type(CTRL_Z)
        terminal.until("Stopped")
        wait_until_stopped(pid)
        # The next one gets it while the job stands still.
        tool.run("lock", "/stopped", "true")
        terminal.type(b"fg; echo code $?\n")
        terminal.until("is no longer held")
        same(terminal.until("code ").count("wrong"), 0)
        terminal.type(b"exit\n")
