"""Disks that are full, read-only or somebody else's."""

import contextlib
import glob
import os
import shutil
import signal
import subprocess
import threading

import pytest
from harness import wire
from harness.expect import DEADLINE_S, eventually, free_port, note, require, same
from harness.server import AGAINST_JAVA, ZOOID
from storage.disk.servers import contains, open_to_other_users, wait_for_log

from .servers import exit_code, kill_servers, launch, signal_server

__test__ = not AGAINST_JAVA

MIB = 1 << 20
DISK_MIB = 64


class Disk:
    """A small file system of its own: ext4 on a loop device, or a tmpfs where that is not allowed."""

    def __init__(self, folder):
        self.at = os.path.join(folder, "disk")
        os.mkdir(self.at)
        image = os.path.join(folder, "image")
        with open(image, "wb") as file:
            file.truncate(DISK_MIB * MIB)
        self.kind = "ext4 on a loop device"
        made = subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], capture_output=True, check=False)
        if made.returncode or subprocess.run(["mount", "-o", "loop", image, self.at], capture_output=True,
                                             check=False).returncode:
            self.kind = "tmpfs"
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm" % DISK_MIB, "tmpfs", self.at], check=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        kill_servers()
        # A process that has just ended may hold it for a moment.
        eventually(lambda: subprocess.run(["umount", self.at], capture_output=True).returncode == 0, "umount")

    def fill(self, leave=0):
        """Takes all that is free but for `leave` bytes."""
        path = os.path.join(self.at, "filler")
        with open(path, "ab", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(4096))
            except OSError:
                pass
        if leave:
            os.truncate(path, os.path.getsize(path) - leave)
        os.sync()

    def unfill(self):
        os.remove(os.path.join(self.at, "filler"))
        os.sync()


@pytest.mark.root
def test_full_disk(folder):
    with Disk(folder) as disk:
        settings = "preAllocSize=64", "autopurge.purgeInterval=0"
        note("full disk: %s of %d MiB" % (disk.kind, DISK_MIB))
        data = os.path.join(disk.at, "data")
        server = launch(folder, *settings, "snapCount=1000000", data=data)
        server.wait_ready()
        reserve = os.path.join(data, "zooid.reserve")
        same(os.stat(reserve).st_blocks * 512 >= 8 * MIB, True, "the reserve is allocated")

        writers = [wire.Client(server.port) for _ in range(3)]
        acked = [0] * len(writers)
        for at, writer in enumerate(writers):
            writer.create("/f%d" % at, b"0")

        def write(at):
            with contextlib.suppress(wire.Gone):
                with contextlib.suppress(wire.Refused):
                    while True:
                        writers[at].set("/f%d" % at, b"%d " % (acked[at] + 1) + bytes(100_000))
                        acked[at] += 1
                # The capacity alarm refuses data, but sessions are still logged.
                is_filled.wait(DEADLINE_S)
                while True:
                    wire.Client(server.port).close()

        is_filled = threading.Event()
        threads = [threading.Thread(target=write, args=(at,)) for at in range(len(writers))]
        for thread in threads:
            thread.start()
        wait_for_log(server, "the disk has no room for more data")
        eventually(lambda: not glob.glob(data + "/version-2/zooid-unfinished.snapshot*"), "no snapshot holds space")
        disk.fill()
        is_filled.set()
        eventually(lambda: not os.path.exists(reserve), "the log continues in the reserve")
        wire.Client(server.port).close()
        same(signal_server(server, signal.SIGTERM), 0, "exit code of an orderly stop")
        for thread in threads:
            thread.join(timeout=DEADLINE_S)
            require(not thread.is_alive(), "a client hangs behind the end of its server")
        require(min(acked) > 0, "nothing was acknowledged before the disk was full")

        # Nothing but the reserve is free, and a start has to do with it: the operator gets in.
        server = launch(folder, *settings, data=data)
        server.wait_ready()
        there(server.port, acked)
        client = wire.Client(server.port)
        client.call(wire.DELETE, wire.versioned("/f0"))
        same(signal_server(server, signal.SIGTERM), 0, "exit code of an orderly stop")

        disk.fill()
        server = launch(folder, *settings, data=data)
        code = exit_code(server)
        require(code not in (0, None), "a start on a full disk ends with %s" % code)
        contains(server.log(), "is full", "bytes are free", data)
        disk.unfill()
        server = launch(folder, *settings, data=data)
        server.wait_ready()
        there(server.port, [None] + acked[1:])
        same(signal_server(server, signal.SIGTERM), 0, "exit code of an orderly stop")


def there(port, acked):
    client = wire.Client(port)
    for at, count in enumerate(acked):
        if count is None:
            reply = client.pipeline([(wire.EXISTS, wire.reading("/f%d" % at))])[0]
            same(reply.code, -101, "a deleted node")
        else:
            found = int(client.get("/f%d" % at).split()[0])
            require(count <= found <= count + 1, "/f%d: %d acknowledged, %d found" % (at, count, found))
    client.close()


@pytest.mark.root
def test_file_system_without_space_accounting(folder):
    """ramfs says that nothing is free, and takes what the memory holds."""
    place = os.path.join(folder, "ramfs")
    os.mkdir(place)
    subprocess.run(["mount", "-t", "ramfs", "ramfs", place], check=True)
    try:
        server = launch(folder, data=os.path.join(place, "data"))
        server.wait_ready()
        wire.Client(server.port).create("/a", b"1")
        require("the disk has no room" not in server.log(), server.log())
        same(signal_server(server, signal.SIGTERM), 0, "exit code")
    finally:
        kill_servers()
        subprocess.run(["umount", place], check=True)


@pytest.mark.root
def test_bind_mounted_configuration_file(folder):
    """As a single file that is mounted into a container: its name cannot be replaced, its content can."""
    data = os.path.join(folder, "data")
    os.mkdir(data)
    with open(os.path.join(data, "myid"), "w") as file:
        file.write("1")
    host = os.path.join(folder, "host.cfg")
    mounted = 'cp "$2/zoo.cfg" "$2/host.cfg"; mount --bind "$2/host.cfg" "$2/zoo.cfg"; shift 2; exec "$@"'
    wrap = ("unshare", "-m", "sh", "-ec", mounted, "sh", "-", folder)
    member = "server.1=127.0.0.1:%d:%d" % (free_port(), free_port())
    server = launch(folder, "standaloneEnabled=false", "reconfigEnabled=true", "initLimit=10", "syncLimit=5", member,
                      wrap=wrap)
    server.wait_ready()

    def written():
        with open(host) as file:
            return "dynamicConfigFile=" in file.read()
    eventually(written, "the list of members is named in the mounted file")
    eventually(lambda: server.mode() == "leader", "a leader")
    same(signal_server(server, signal.SIGTERM), 0, "exit code")


@pytest.mark.root
def test_read_only_configuration_file(folder):
    """As in a container, where it is on a read-only mount: the lists of members go into the data directory."""
    open_to_other_users(folder)
    data = os.path.join(folder, "data")
    os.mkdir(data)
    with open(os.path.join(data, "myid"), "w") as file:
        file.write("1")
    os.chown(data, 65534, 65534)
    program = os.path.join(folder, "zooid")
    shutil.copy(ZOOID, program)
    wrap = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    member = "server.1=127.0.0.1:%d:%d" % (free_port(), free_port())
    server = launch(folder, "standaloneEnabled=false", "reconfigEnabled=true", "initLimit=10", "syncLimit=5", member,
                      wrap=wrap, program=program)
    server.wait_ready()
    eventually(lambda: server.mode() == "leader", "a leader")
    eventually(lambda: any(name.startswith("zoo.cfg.dynamic.") for name in os.listdir(data)), "a list of members")
    same(signal_server(server, signal.SIGTERM), 0, "exit code")


def test_relative_data_directory(folder):
    """The first start makes a relative dataDir."""
    server = launch(folder, data="zkdata", wrap=("env", "-C", folder))
    server.wait_ready()
    same(signal_server(server, signal.SIGTERM), 0, "exit code")
    require(os.path.isdir(os.path.join(folder, "zkdata", "version-2")), "no zkdata in the working directory")


def test_hole_in_an_unsynced_log(folder):
    """With forceSync=no a power cut may leave holes anywhere; the operator chose to start with what is whole."""
    lines = ("forceSync=no", "snapCount=1000000", "preAllocSize=64")
    server = launch(folder, *lines)
    server.wait_ready()
    client = wire.Client(server.port)
    data = bytes(range(1, 256)) * 200
    replies = client.pipeline([(wire.CREATE, wire.create("/n%d" % at, data)) for at in range(400)])
    require(all(reply.code == 0 for reply in replies), "a write was refused")
    same(signal_server(server, signal.SIGKILL), -signal.SIGKILL, "exit code")
    inner = os.path.join(folder, "data", "version-2")
    log, = [name for name in os.listdir(inner) if name.startswith("log.")]
    with open(os.path.join(inner, log), "r+b") as file:
        file.seek(4 * MIB)
        file.write(bytes(4096))
    server = launch(folder, *lines[1:])
    same(exit_code(server), 1, "exit code where syncs were promised")
    server = launch(folder, *lines)
    server.wait_ready()
    nodes = wire.Client(server.port).call(wire.CHILDREN, wire.reading("/")).names()
    require(50 < len(nodes) < 100, "%d nodes" % len(nodes))
    wait_for_log(server, "unfinished write")
    same(signal_server(server, signal.SIGTERM), 0, "exit code")


def test_file_size_limit(folder):
    """The signal that comes with it ended the server without a word."""
    server = launch(folder, "preAllocSize=4096", wrap=("sh", "-c", 'ulimit -f 1024; exec "$@"', "sh"))
    server.wait_ready()
    try:
        wire.Client(server.port)
        raise AssertionError("a session was opened beyond the limit")
    except wire.Gone:
        pass
    same(exit_code(server), 1, "exit code")
    contains(server.log(), "File too large", os.path.join(folder, "data", "version-2", "log.1"))


@pytest.mark.root
def test_read_only_disk(folder):
    with Disk(folder) as disk:
        data = os.path.join(disk.at, "data")
        server = launch(folder, data=data)
        server.wait_ready()
        client = wire.Client(server.port)
        client.create("/a", b"1")
        same(signal_server(server, signal.SIGTERM), 0, "exit code of an orderly stop")
        subprocess.run(["mount", "-o", "remount,ro", disk.at], check=True)
        server = launch(folder, data=data)
        same(exit_code(server), 3, "exit code on a read-only disk")
        contains(server.log(), data, "Read-only file system")
        # Looking is allowed.
        done = subprocess.run([ZOOID, "verify", data], capture_output=True, text=True)
        require(done.returncode == 0 and "would start" in done.stdout, "zooid verify: %s" % done.stdout)


@pytest.mark.root
@pytest.mark.full
def test_read_only_while_serving(folder):
    """The kernel makes a disk read-only when it fails: no write is acknowledged after that moment."""
    with Disk(folder) as disk:
        data = os.path.join(disk.at, "data")
        server = launch(folder, "preAllocSize=64", data=data)
        server.wait_ready()
        client = wire.Client(server.port)
        client.create("/a", b"1")
        # Not remounted, that waits for writers: the emergency read-only of a broken disk.
        if disk.kind.startswith("tmpfs"):
            signal_server(server, signal.SIGKILL)
            pytest.skip("needs a loop device")
        device = subprocess.run(["findmnt", "-n", "-o", "SOURCE", disk.at], capture_output=True, text=True)
        done = subprocess.run(["mount", "-o", "remount,abort", disk.at], capture_output=True, text=True)
        require(done.returncode == 0, "mount -o remount,abort of %s: %s" % (device.stdout.strip(), done.stderr))
        try:
            client.set("/a", b"2")
            raise AssertionError("a write was acknowledged on a disk that takes none")
        except wire.Gone:
            pass
        same(exit_code(server), 1, "exit code")
        contains(server.log(), os.path.join(data, "version-2", "log."), "cannot ")


@pytest.mark.root
def test_wrong_owner(folder):
    data = os.path.join(folder, "data")
    server = launch(folder, data=data)
    server.wait_ready()
    same(signal_server(server, signal.SIGTERM), 0, "exit code of an orderly stop")
    open_to_other_users(folder)
    # Where the suite's binary is, another user may not get.
    program = os.path.join(folder, "zooid")
    shutil.copy(ZOOID, program)
    wrap = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
    server = launch(folder, data=data, wrap=wrap, program=program)
    same(exit_code(server), 3, "exit code in a directory of somebody else")
    contains(server.log(), data, "Permission denied")
    # The directory was given to the new user, and its files were forgotten.
    os.chown(data, 65534, 65534)
    server = launch(folder, data=data, wrap=wrap, program=program)
    same(exit_code(server), 3, "exit code with a lock file of somebody else")
    contains(server.log(), os.path.join(data, "zooid.lock"), "belongs to user 0")
    os.chown(data, 0, 0)
    # A file that cannot be read is not a missing file.
    os.chmod(data, 0o777)
    os.chmod(os.path.join(data, "zooid.lock"), 0o666)
    os.chmod(os.path.join(data, "version-2"), 0o700)
    server = launch(folder, data=data, wrap=wrap, program=program)
    require(exit_code(server) not in (0, None), "serves a directory that it cannot read")
    contains(server.log(), "version-2", "Permission denied")


def test_two_servers_on_one_directory(folder):
    data = os.path.join(folder, "data")
    first = launch(folder, data=data)
    first.wait_ready()
    other = os.path.join(folder, "other")
    os.mkdir(other)
    second = launch(other, data=data)
    same(exit_code(second), 3, "exit code of the second server")
    contains(second.log(), "process %d" % first.child.pid, data)
    client = wire.Client(first.port)
    client.create("/a", b"1")
    same(signal_server(first, signal.SIGKILL), -signal.SIGKILL, "exit code")
    # A lock that a killed server left is none.
    third = launch(other, data=data)
    third.wait_ready()
    same(wire.Client(third.port).get("/a"), b"1", "a node")
    signal_server(third, signal.SIGKILL)


def test_unfinished_files_are_removed(folder):
    inner = os.path.join(folder, "data", "version-2")
    os.makedirs(inner)
    server = launch(folder)
    server.wait_ready()
    signal_server(server, signal.SIGKILL)
    left = os.path.join(inner, "zooid-unfinished.snapshot.77")
    with open(left, "wb") as file:
        file.write(b"half")
    server = launch(folder)
    server.wait_ready()
    require(not os.path.exists(left), "%s stays" % left)
    signal_server(server, signal.SIGKILL)
