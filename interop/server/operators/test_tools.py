"""The tools for files: those of Apache ZooKeeper and the scripts in `bin`, on the same files, whole and broken."""

import glob
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from typing import NamedTuple

import pytest

from harness.expect import free_port, note, require, same
from harness.server import AGAINST_JAVA, ORACLE, REPO, Server

from .ensembles import AUDIT, HERE, requests, standalone

__test__ = not AGAINST_JAVA

BIN = os.path.join(REPO, "bin")
FIXTURES = os.path.join(REPO, "testdata", "java-3.9.5")

PACKAGE = "org.apache.zookeeper.server."
CLASSES = {"zkTxnLogToolkit.sh": "persistence.TxnLogToolkit", "zkSnapShotToolkit.sh": "SnapshotFormatter",
           "zkSnapshotComparer.sh": "SnapshotComparer",
           "zkSnapshotRecursiveSummaryToolkit.sh": "SnapshotRecursiveSummary", "zkCleanup.sh": "PurgeTxnLog"}

CONTROL = re.compile(r"[\x00-\x09\x0b-\x1f\x7f]|\\0|\\u\{")
"""Java writes bytes that control terminals as they are, we write \\0 and \\u{1b}. What follows them is not compared."""


class Told(NamedTuple):
    """What a tool said."""

    code: int
    out: str
    err: str


class Java:
    """Runs the tools of Apache ZooKeeper, all in one process."""

    def __init__(self, folder: str) -> None:
        lib = ORACLE
        # Without a configuration of the log, its lines would be on the standard output, between the records.
        command = ["java", "-XX:TieredStopAtLevel=1", "-Dlogback.configurationFile=" + os.path.join(lib, "logback.xml"),
                   "-cp", os.path.join(lib, "*"), os.path.join(HERE, "Tools.java")]
        self.files = [os.path.join(folder, name) for name in ("in", "out", "err")]
        env = {**os.environ, "LC_ALL": "C.UTF-8"}
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)

    def __call__(self, script: str, *words: str, said: str = "") -> Told:
        with open(self.files[0], "w") as file:
            file.write(said)
        assert self.process.stdin and self.process.stdout
        print(*self.files, PACKAGE + CLASSES[script], *words, sep="\t", file=self.process.stdin, flush=True)
        code = int(self.process.stdout.readline())
        outputs = []
        for name in self.files[1:]:
            with open(name, newline="") as file:
                # Zooid writes an ordinary space before AM and PM, as Java did before version 20.
                outputs.append(re.sub("\u202f(?=[AP]M)", " ", file.read()))
        return Told(code, *outputs)

    def end(self) -> None:
        self.process.communicate()


@pytest.fixture(scope="module")
def java(module_folder):
    java = Java(module_folder)
    yield java
    java.end()


@pytest.fixture
def server(folder):
    with standalone(folder, "z", AUDIT) as server:
        requests(server)
        yield server


def ours(script: str, *words: str, said: str = "", **variables: str) -> Told:
    """Runs a script of `bin`."""
    env = {**os.environ, **variables}
    command = [os.path.join(BIN, script), *words]
    done = subprocess.run(command, check=False, input=said.encode(), capture_output=True, env=env)
    return Told(done.returncode, done.stdout.decode(), done.stderr.decode())


def fixture(name: str) -> str:
    return os.path.join(FIXTURES, name)


def both(java: Java, form: Callable[[str], object], script: str, *words: str, said: str = "") -> Told:
    """Compares exit codes, and the outputs in a form that has no differences which we want."""
    theirs, own = java(script, *words, said=said), ours(script, *words, said=said)
    about = f"{script} {' '.join(words)}"
    same(own.code, theirs.code, f"exit code of {about} ({own.err.strip()} | {theirs.err.strip()[:300]})")
    got, want = form(own.out), form(theirs.out)
    if isinstance(got, list) and isinstance(want, list):
        for mine, other in zip(got, want, strict=False):
            same(mine, other, about)
        # Java ends at an entry that cannot be decoded, we go on after it.
        got = got[:len(want)] if own.code else got
    same(got, want, about)
    return own


def entries(text: str) -> list[str]:
    """The entries of a log. The parts of a multi are bytes in Java 3.9; we write them as 3.10 does."""
    ends = r"EOF reached|Recovery file|Would you"
    found = re.split(rf"^(?=(?:CRC \w+ - )?\d+/\d+/\d+, |{ends})", text, flags=re.MULTILINE)
    return [CONTROL.split(entry)[0].split(" multi ")[0].replace("\\n", "\n") for entry in found]


def lines(text: str) -> list[str]:
    """Java shows children in the order of a hash table."""
    return sorted(text.splitlines())


@pytest.mark.java
def test_logs_as_text(java: Java) -> None:
    # Many fixtures share files.
    different = {content(log): log for log in sorted(glob.glob(fixture("*/**/log.*"), recursive=True))
                 if not log.endswith(".gz")}
    shown = [both(java, entries, "zkTxnLogToolkit.sh", log).out for log in different.values()]
    note(f"{''.join(shown).count(' zxid 0x')} entries")


def changed(folder: str, name: str, change: Callable[[bytearray], object]) -> str:
    """A copy of the log of `standalone-all` with something changed."""
    path = os.path.join(folder, name)
    with open(fixture("standalone-all/data/version-2/log.1"), "rb") as file:
        content = bytearray(file.read())
    change(content)
    with open(path, "wb") as file:
        file.write(content)
    return path


def flip(content: bytearray) -> None:
    """Changes the timeout of the first session, so that the entry still has a meaning."""
    content[16 + 12 + 32 + 2] ^= 1


@pytest.mark.java
def test_damaged_logs(java: Java, folder: str) -> None:
    def cut(at: int) -> Callable[[bytearray], object]:
        return lambda content: content.__delitem__(slice(at, None))

    def blank(content: bytearray) -> None:
        content[16:] = bytes(1 << 20)

    for name, change in (("cut", cut(1000)), ("empty", cut(0)), ("short", cut(9)), ("header", cut(16)),
                         ("preallocated", blank), ("flipped", flip)):
        both(java, entries, "zkTxnLogToolkit.sh", changed(folder, name, change))
    for words in ([], ["-x"], [os.path.join(folder, "nothing")]):
        same(ours("zkTxnLogToolkit.sh", *words).code, 1, f"exit code for {words}")
    told = ours("zkTxnLogToolkit.sh", fixture("standalone-all/data/version-2/snapshot.0"))
    require(told.code == 1 and "is a snapshot" in told.err, told.err)


def content(path: str) -> bytes:
    """Without the zeros after the entries, with which Java fills up."""
    with open(path, "rb") as file:
        return file.read().rstrip(b"\0")


@pytest.mark.java
def test_logs_are_repaired_and_chopped(java: Java, folder: str) -> None:
    """Repaired and chopped logs are the same, byte for byte."""
    log = changed(folder, "log.1", flip)
    fixed = log + ".fixed"
    for words, said in ((["-r", "-y"], ""), (["-r", "-v"], "x\nyes\n"), (["-r"], "No\n")):
        theirs = java("zkTxnLogToolkit.sh", *words, log, said=said)
        want = content(fixed)
        same(ours("zkTxnLogToolkit.sh", *words, log).code, 1, "exit code beside an older result")
        os.remove(fixed)
        own = ours("zkTxnLogToolkit.sh", *words, log, said=said)
        same((own.code, entries(own.out)), (theirs.code, entries(theirs.out)), f"{words}")
        same(content(fixed), want, f"the log that {words} writes")
        os.remove(fixed)
    told = ours("zkTxnLogToolkit.sh", "-r", log, said="a\n")
    same((told.code, told.err, os.path.exists(fixed)), (0, "Recovery aborted.\n", False), "an abort")

    log = changed(folder, "log.2", lambda content: None)
    chopped = log + ".chopped32"
    both(java, lines, "zkTxnLogToolkit.sh", "-c", "-z", "0x20", log)
    want = content(chopped)
    os.remove(chopped)
    ours("zkTxnLogToolkit.sh", "-c", "-z", "0x20", log)
    same(content(chopped), want, "the chopped log")
    same(ours("zkTxnLogToolkit.sh", "-c", "-z", "99", log).code, 1, "exit code for a zxid that is not there")


@pytest.mark.java
def test_snapshots_as_text(java: Java, folder: str) -> None:
    whole = [path for path in sorted(glob.glob(fixture("*/**/snapshot.*"), recursive=True))
             if "bad-newest" not in path]

    def sizes(text: str) -> object:
        """Without the time and the numbers of the nodes, and in one order."""
        def sort(value: object) -> object:
            if isinstance(value, list):
                return [sort(value[0]), *sorted((sort(each) for each in value[1:]), key=str)]
            assert isinstance(value, dict)
            return value["name"], value["asize"], value["dsize"]
        return sort(json.loads(text)[3])

    for path in whole:
        both(java, lines, "zkSnapShotToolkit.sh", "-d", path)
    for path in (path for path in whole if re.search("gz|snappy|fuzzy", path)):
        both(java, sizes, "zkSnapShotToolkit.sh", "-json", path)
        both(java, lines, "zkSnapshotRecursiveSummaryToolkit.sh", path, "/", "2")
    both(java, lines, "zkSnapShotToolkit.sh", whole[0])

    # Java shows nothing of a file that was cut, and does not see a byte that is wrong. We show what can be read.
    bad = fixture("bad-newest-snapshots/data/version-2/snapshot.")
    for name in ("89", "6a"):
        told = ours("zkSnapShotToolkit.sh", bad + name)
        require(told.code == 1 and "is damaged at byte" in told.err and "/roll\n" in told.out, told.err)
    for words in ([], ["-x"], [os.path.join(folder, "nothing")], ["-d", "-json", whole[0]]):
        same(ours("zkSnapShotToolkit.sh", *words).code, 2, f"exit code for {words}")
    note(f"{len(whole)} files")


@pytest.mark.java
def test_snapshots_are_compared(java: Java) -> None:
    left, right = (fixture("rolled-logs/data/version-2/snapshot.") + name for name in ("15", "89"))
    files = ["-l", left, "-r", right]

    def form(text: str) -> list[str]:
        return re.sub(r"in [0-9.]+ seconds", "in time", text).splitlines()

    both(java, form, "zkSnapshotComparer.sh", *files, "-b", "2", "-n", "1")
    both(java, form, "zkSnapshotComparer.sh", *files, "-b", "0", "-n", "0", "-d")
    answers = "\n/roll\n/none\nx\n77\n0\n" + "\n" * 5
    both(java, form, "zkSnapshotComparer.sh", *files, "-b", "2", "-n", "1", "-i", said=answers)
    same(ours("zkSnapshotComparer.sh", *files).code, 2, "exit code without thresholds")
    told = ours("zkSnapshotComparer.sh", *files, "--changes")
    require(told.code == 0 and "\n+ /" in told.out, told.out)
    same(ours("zkSnapshotComparer.sh", "-l", left, "-r", left, "--changes").out, "", "changes of nothing")


@pytest.mark.java
def test_purge(java: Java, folder: str) -> None:
    names = []
    for kind in ("java", "ours"):
        data = os.path.join(folder, "purge", kind)
        shutil.copytree(fixture("rolled-logs/data"), data)
        config = os.path.join(data, "zoo.cfg")
        with open(config, "w") as file:
            file.write(f"dataDir={data}\nclientPort=2181\n")
        told = (java("zkCleanup.sh", data, "-n", "3") if kind == "java"
                else ours("zkCleanup.sh", "--config", data, "-n", "3"))
        removed = re.findall(r"^(Removing file: .*\t).*/(.*)$", told.out, flags=re.MULTILINE)
        names.append((told.code, sorted(removed), sorted(os.listdir(os.path.join(data, "version-2")))))
    require(names[0][1], "Java removes nothing")
    same(names[1], names[0], "what a purge removes")
    for words in (["-n", "2"], [], ["-n", "x"]):
        same(ours("zkCleanup.sh", "--config", data, *words).code, 1, f"exit code of a purge with {words}")


def test_files_of_a_running_server_are_protected(server: Server) -> None:
    """What it may need stays as it is; old cron jobs go on."""
    config = os.path.dirname(server.config)
    before = sorted(os.listdir(os.path.join(server.data, "version-2")))
    told = ours("zkCleanup.sh", "--config", config, "-n", "3", ZOOCFG=os.path.basename(server.config))
    same((told.code, told.out), (0, ""), "a purge beside a server: " + told.err)
    log = glob.glob(os.path.join(server.data, "version-2", "log.*"))[0]
    same(ours("zkTxnLogToolkit.sh", "-r", "-y", log).code, 3, "exit code of a recovery beside a server")
    same(ours("zkTxnLogToolkit.sh", log).code, 0, "exit code of a look at the log that is written")
    told = ours("zkServer-initialize.sh", "--configfile", server.config, "--force")
    same(told.code, 3, "exit code of an initialization beside a server: " + told.err)
    same(sorted(os.listdir(os.path.join(server.data, "version-2"))), before, "files of the server")


@pytest.mark.parametrize("shell", [name for name in ("bash", "dash") if shutil.which(name)])
def test_zkserver_sh(folder: str, shell: str) -> None:
    """`zkServer.sh` starts and stops a server: by a link, from another folder, with blanks in all paths."""
    home = os.path.join(folder, f"a server of {shell}")
    data = os.path.join(home, "the data")
    os.makedirs(os.path.join(home, "conf"))
    os.symlink(BIN, os.path.join(home, "bin"))
    link = os.path.join(home, "bin", "zkServer.sh")
    port = free_port()
    with open(os.path.join(home, "conf", "zoo.cfg"), "w") as file:
        file.write(f"dataDir = {data} \nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
    with open(os.path.join(home, "conf", "java.env"), "w") as file:
        file.write('ZOO_LOG_DIR="$ZOOCFGDIR/../the logs"\nJVMFLAGS="-Xmx1g -Dzookeeper.4lw.commands.whitelist=*"\n')

    def told(code: int, text: str, *words: str, **variables: str) -> None:
        done = subprocess.run([shell, link, *words], check=False, capture_output=True, text=True, cwd="/",
                              env={**os.environ, **variables})
        got = Told(done.returncode, done.stdout, done.stderr)
        require(got.code == code and re.fullmatch(text, got.out), f"{words}: {got}, want {code} {text!r}")

    pid_file = re.escape(os.path.join(data, "zookeeper_server.pid"))
    found = f"Client port found: {port}. Client address: 127.0.0.1. Client SSL: false.\n"
    told(0, f"Stopping zookeeper ... no zookeeper to stop \\(could not find file {pid_file}\\)\n", "stop")
    told(1, found + "Error contacting service. It is probably not running.\n", "status")
    try:
        told(0, "Starting zookeeper ... STARTED\n", "start")
        told(1, r"Starting zookeeper ... already running as process \d+\.\n", "start")
        told(0, found + "Mode: standalone\n", "status")
        told(0, "Stopping zookeeper ... STOPPED\nStarting zookeeper ... STARTED\n", "restart", "zoo.cfg")
        # A stop that knows the process needs no configuration.
        other = shutil.copy(os.path.join(data, "zookeeper_server.pid"), os.path.join(home, "the pid"))
        told(0, "Stopping zookeeper ... STOPPED\n", "stop", "nothing.cfg", ZOOPIDFILE=other)
        require(not os.path.exists(other), "ZOOPIDFILE stays after the stop")
    finally:
        told(0, "Stopping zookeeper ... STOPPED\n", "stop")
    logs = sorted(glob.glob(os.path.join(home, "the logs", "*")))
    require(len(logs) == 2 and logs[1] == logs[0] + ".old", f"logs after two starts: {logs}")
    for log in logs:
        with open(log) as file:
            same(file.read().count("INFO starting Zooid "), 1, f"starts in {log}")
    foreground(home, [shell, link, "start-foreground"])
    told(0, r"Apache ZooKeeper, version 3\.9\.5 .*\n", "version")
    told(0, '".*zooid" serve --config ".*conf/zoo.cfg" .*\n', "print-cmd")
    told(1, "", "upgrade")


def foreground(home: str, command: list[str]) -> None:
    """The server takes the place of the script, whose number a supervisor has; with `ZOO_NOEXEC` it is a child."""
    program = os.path.join(home, "zooid")
    with open(program, "w") as file:
        file.write('#!/bin/sh\necho $$ $PPID "$1"\nexit 3\n')
    os.chmod(program, 0o755)
    for variables, place in (({}, 0), ({"ZOO_NOEXEC": "true"}, 1)):
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
                                   env={**os.environ, "ZOOID": program, **variables})
        words = process.communicate()[0].split()
        same((words[place], words[2], process.returncode), (str(process.pid), "serve", 3), f"{command} {variables}")


def test_zkcli_sh(server: Server) -> None:
    """`zkCli.sh` has its exit codes, and takes settings from the environment."""
    to = ("-server", f"127.0.0.1:{server.port}")
    told = ours("zkCli.sh", *to, "ls", "/zookeeper", CLIENT_JVMFLAGS="-Xmx64m -Dzookeeper.request.timeout=30000")
    require(told.code == 0 and "[config, quota]\n" in told.out, str(told))
    same(ours("zkCli.sh", *to, "get", "/nothing").code, 1, "exit code without the node")
    same(ours("zkCli.sh", *to, "nonsense").code, 127, "exit code of an unknown command")


def test_zkserver_initialize_sh(folder: str) -> None:
    """The words of the script, which is not in the jars."""
    data, config = os.path.join(folder, "new data"), os.path.join(folder, "new.cfg")
    told = ours("zkServer-initialize.sh", "--configfile", config)
    same((told.code, told.out), (1, f"Unable to find config file at {config}\n"), "without a configuration")
    with open(config, "w") as file:
        file.write(f"dataDir={data}\nclientPort=2181\nserver.7=a:1:2\nserver.8=b:1:2\n")
    told = ours("zkServer-initialize.sh", f"--configfile={config}", "--myid=7")
    same((told.code, told.out), (0, "Using myid of 7\n"), "a new server")
    with open(os.path.join(data, "myid")) as file:
        same(file.read(), "7\n", "myid")
    require({"version-2", "initialize"} <= set(os.listdir(data)), str(os.listdir(data)))
    shutil.copy(fixture("standalone-all/data/version-2/log.1"), os.path.join(data, "version-2"))
    told = ours("zkServer-initialize.sh", "--configfile", config)
    same(told.code, 1, "exit code where there are data")
    require("already exists at " + data in told.out, told.out)
    told = ours("zkServer-initialize.sh", "--configfile", config, "--force")
    same((told.code, os.listdir(os.path.join(data, "version-2"))), (0, []), "--force")
    require("No myid provided" in told.out and not os.path.exists(os.path.join(data, "myid")), told.out)
