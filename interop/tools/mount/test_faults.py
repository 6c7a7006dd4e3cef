"""Checks of lost connections, session expiry, failover, signals and startup errors."""

import contextlib
import ctypes
import errno
import os
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.ensemble import Ensemble
from harness.expect import DEADLINE_S, eventually, require, same
from harness.plugin import on
from harness.server import ZOOID

from .fixtures import CREATOR, CREDENTIALS, MARKS, Mount, fails, server_independent

pytestmark = MARKS

# The flags of umount2(2).
MNT_FORCE, MNT_DETACH = 1, 2


def test_a_save_survives_connection_loss_once(mount: Mount) -> None:
    def overwritten(execute: Callable[[], None]) -> None:
        execute()
        mount.set("a", b"later")

    mount.create("a", b"old")
    proxy = mount.start_with_proxy("--write")
    for version, fault in [(1, lambda execute: execute()), (2, lambda execute: None)]:
        proxy.on_multi = fault
        (mount / "a").write_bytes(b"%d" % version)
        same((mount.get("a"), proxy.on_multi), ((b"%d" % version, version), None))
        for script in ("cp a b", "mv b c", "rm c", "mkdir d", "rmdir d"):
            proxy.on_multi = fault
            mount.shell(script)
            same(proxy.on_multi, None, script)
        same(mount.children(), ["a"])
    proxy.on_multi = overwritten
    with fails(errno.EIO):
        (mount / "a").write_bytes(b"unknown")
    same(mount.get("a"), (b"later", 4))


def test_changes_during_an_outage_appear(mount: Mount) -> None:
    proxy = mount.start_with_proxy("--write", "--auth", f"digest:{CREDENTIALS}")
    for expires in (False, True):
        changed, deleted, edited = (f"{name}-{expires}" for name in ("changed", "deleted", "edited"))
        for name in (changed, deleted, edited):
            mount.create(name, b"1", CREATOR)
        mount.shell("ls -l")
        session = proxy.session
        with (mount / edited).open("wb") as file:
            file.write(b"saved")
            with proxy.outage():
                if expires:
                    proxy.expire_session()
                mount.set(changed, b"22")
                mount.delete(deleted)
        same(mount.get(edited), (b"saved", 1))
        same(proxy.session[0] != session[0], expires, "the session was replaced")
        eventually(lambda name=changed: (mount / name).stat().st_size == 2, "the missed change")
        eventually(lambda name=deleted: not (mount / name).exists(), "the missed deletion")
        mount.set(changed, b"333")
        eventually(lambda name=changed: (mount / name).stat().st_size == 3, "a change after the outage")


@server_independent
def test_a_reader_can_be_killed_during_an_outage(mount: Mount) -> None:
    mount.create("a", b"old")
    proxy = mount.start_with_proxy("--io-timeout", "1h")
    for command, number in [(["cat", mount / "a"], signal.SIGKILL), (["ls", mount.directory], signal.SIGTERM)]:
        with proxy.withheld_request() as received:
            reader = subprocess.Popen(command, stdout=subprocess.DEVNULL)
            require(received.wait(DEADLINE_S), "the mount sent no request")
            reader.send_signal(number)
            same(reader.wait(DEADLINE_S), -number)
        same((mount / "a").read_bytes(), b"old")


@server_independent
def test_a_long_outage_fails_operations(mount: Mount) -> None:
    def is_readable() -> bool:
        with contextlib.suppress(TimeoutError):
            return (mount / "a").read_bytes() == b"old"
        return False

    mount.create("a", b"old")
    proxy = mount.start_with_proxy("--io-timeout", "1s")
    with proxy.outage():
        for _ in range(2):
            with fails(errno.ETIMEDOUT):
                (mount / "a").read_bytes()
    eventually(is_readable, "the mount recovers")


@server_independent
def test_a_signal_or_umount_ends_the_command(mount: Mount) -> None:
    mount.start()
    assert mount.process
    mount.process.send_signal(signal.SIGINT)
    same((mount.wait(), mount.is_mounted()), (0, False))
    mount.start()
    subprocess.run(["umount", mount.directory], check=True)
    same(mount.wait(), 0)


@server_independent
def test_a_busy_mount_is_unmounted(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    assert mount.process
    file = os.open(mount / "a", os.O_WRONLY | os.O_TRUNC)
    os.write(file, b"unsaved")
    mount.process.terminate()
    same((mount.wait(), mount.is_mounted()), (1, False))
    require(f"temporary files: {mount / 'a'}" in mount.log(), "the unsaved file is not reported")
    with fails(errno.ENOTCONN):
        os.close(file)
    same(mount.get("a"), (b"old", 0))


@server_independent
def test_closed_files_are_saved_if_the_unmount_drops_their_release(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.create("emptied", b"old")
    mount.start("--write")
    # A descriptor in a socket's queue keeps its file open. Closing the socket releases the file without waiting for the mount.
    editor = """import socket
open("a").read()
with open("a~", "w") as backup, open("emptied", "w") as emptied:
    backup.write("backup")
    socket.send_fds(socket.socket(fileno=0), [b"x"], [backup.fileno(), emptied.fileno()])"""
    sender, queue = socket.socketpair()
    with sender, queue:
        subprocess.run([sys.executable, "-c", editor], cwd=mount.directory, stdin=sender, check=True, timeout=DEADLINE_S)
        mount.pause()
    # The umount command would send a request to the paused mount.
    same(ctypes.CDLL(None).umount(bytes(mount.directory)), 0, "umount")
    mount.resume()
    same(mount.wait(), 0, mount.log_tail())
    same((mount.get("a~"), mount.get("emptied")), ((b"backup", 0), (b"", 1)))


@server_independent
@pytest.mark.parametrize("is_signalled", [False, True], ids=["alone", "with-sigterm"])
def test_a_forced_unmount_saves_no_open_file(mount: Mount, is_signalled: bool) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    (mount / "a").read_bytes()
    files = [os.open(mount / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) for name in ("a", "a~")]
    os.write(files[1], b"partial")
    mount.pause()
    if is_signalled:
        mount.child.terminate()
    same(ctypes.CDLL(None).umount2(bytes(mount.directory), MNT_FORCE | MNT_DETACH), 0, "umount -fl")
    mount.resume()
    code = mount.wait()
    for file in files:
        with fails(errno.ENOTCONN):
            os.close(file)
    same((mount.get("a"), mount.children(), code), ((b"old", 0), ["a"], 1))
    require(f"temporary files: {mount / 'a'}, {mount / 'a~'}" in mount.log(), "the unsaved files are not reported")


@server_independent
def test_a_reader_does_not_keep_a_backup_from_being_stored(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    (mount / "a~").write_bytes((mount / "a").read_bytes())
    reader = os.open(mount / "a~", os.O_RDONLY)
    code = mount.stop()
    os.close(reader)
    same(code, 0, mount.log_tail())
    same(mount.get("a~"), (b"old", 0))


@server_independent
def test_a_stale_mount_is_replaced(mount: Mount) -> None:
    mount.create("a", b"data")
    mount.start()
    assert mount.process
    same(mount.shell("cat a"), "data")
    second = subprocess.run(mount.command(), capture_output=True, text=True, timeout=DEADLINE_S)
    require(second.returncode == 1 and "another zooid mount" in second.stderr, second.stderr)
    mount.process.kill()
    mount.wait()
    with fails(errno.ENOTCONN):
        os.listdir(mount.directory)
    mount.start()
    same(mount.shell("cat a"), "data")


def test_invalid_arguments_mount_nothing(mount: Mount) -> None:
    def zooid(*words: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run([ZOOID, *words, "--server", f"127.0.0.1:{mount.port}"], capture_output=True, text=True,
                              timeout=DEADLINE_S)

    (mount.outside / "file").touch()
    missing = mount.node("x/y")
    for path, directory, message in [
        (missing, mount.directory, "does not exist"),
        ("relative", mount.directory, "invalid node path"),
        (mount.root, mount.outside / "missing", "No such file"),
        (mount.root, mount.outside / "file", "Not a directory"),
    ]:
        done = zooid("mount", path, directory)
        require(done.returncode == 1 and message in done.stderr and not mount.is_mounted(), done.stderr)
    same(zooid("mount", mount.root).returncode, 2)
    # The advice must create the node below the chroot.
    servers, mount.root = f"127.0.0.1:{mount.port}{mount.root}", "/it's missing/y"
    done = subprocess.run(mount.command(servers=servers), capture_output=True, text=True, timeout=DEADLINE_S)
    advice = shlex.split(done.stderr.split("`")[1])
    require(servers in advice, done.stderr)
    subprocess.run([ZOOID, *advice[1:]], check=True, capture_output=True, timeout=DEADLINE_S)
    mount.start(servers=servers)


@server_independent
def test_a_covered_directory_is_reported(mount: Mount) -> None:
    for is_covered in (False, True):
        mount.start()
        same("the mount point is not empty" in mount.log(), is_covered)
        mount.unmount()
        (mount / "local").touch()


@server_independent
def test_a_discarded_temporary_file_is_reported(mount: Mount) -> None:
    mount.start("--write")
    name = mount.shell('name=$(mktemp tmp.XXXXXX); echo data > "$name"; echo "$name"').strip()
    assert mount.process
    mount.process.terminate()
    same(mount.wait(), 1)
    require(f"temporary files: {mount / name}" in mount.log(), "the file is not reported")


@on("zzz")
def test_failover(ensemble: Ensemble) -> None:
    """Kills the server that the mount uses, and then the leader."""
    mount = Mount(ensemble.leader().port, Path(ensemble.folder))
    mount.create("a", b"")
    mount.start("--write", servers=",".join(f"127.0.0.1:{member.port}" for member in ensemble.members))
    try:
        def connected() -> list:
            port = mount.log().rpartition("server=127.0.0.1:")[2].split()[0]
            return [member for member in ensemble.members if member.port == int(port)]

        for size, victim in [(1, lambda: connected()[0]), (3, ensemble.leader)]:
            member = victim()
            with (mount / "a").open("wb") as file:
                file.write(b"x" * size)
                member.kill()
            mount.connect(ensemble.leader().port)
            same(mount.get("a"), (b"x" * size, size))
            same((mount / "a").stat().st_size, size)
            mount.set("a", b"x" * (size + 1))
            eventually(lambda size=size: (mount / "a").stat().st_size == size + 1, "a change after the failover")
            ensemble.start(member)
            ensemble.wait_ready()
    finally:
        mount.unmount()
