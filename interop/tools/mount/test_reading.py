"""Checks of the layout, the attributes and cache invalidation."""

import errno
import os
import subprocess

from harness.expect import eventually, require, same

from .fixtures import CREATOR, MARKS, Mount, fails, server_independent

pytestmark = MARKS


def test_nodes_are_files_and_directories(mount: Mount) -> None:
    mount.set("", b"root")
    for name, data in [("a", b"own"), ("a/b", b"needle\n"), ("a/.data", b"child"), ("null", None), ("é", b"\0\xff")]:
        mount.create(name, data)
    mount.start()
    same(mount.shell("find . -mindepth 1 -printf '%P %y %s %m\\n' | sort").splitlines(),
         [".data f 4 444", "a d 0 555", "a/..data f 5 444", "a/.data f 3 444", "a/b f 7 444", "null f 0 444", "é f 2 444"])
    same(mount.shell("cat .data a/.data a/..data null; grep -r needle ."), "rootownchild./a/b:needle\n")
    mount.shell('cp -r . "$OUTSIDE/copy"; diff -r . "$OUTSIDE/copy"')
    same((mount.outside / "copy/é").read_bytes(), b"\0\xff")
    for name in (b"missing", b"\xff", b"\x01"):
        with fails(errno.ENOENT):
            os.stat(os.fsencode(mount.directory) + b"/" + name)


@server_independent
def test_a_name_that_is_too_long_fails_the_listing(mount: Mount) -> None:
    for name in ("a", "a/short", "a/" + "x" * 1025):
        mount.create(name)
    mount.start()
    with fails(errno.ENAMETOOLONG):
        os.listdir(mount / "a")
    same((mount / "a/short").read_bytes(), b"")


@server_independent
def test_a_large_directory_is_listed_completely(mount: Mount) -> None:
    names = [f"n{number:04}" for number in range(600)]
    for name in names:
        mount.create(name)
    mount.start()
    same(os.listdir(mount.directory), names)


@server_independent
def test_a_rewound_directory_is_listed_again(mount: Mount) -> None:
    mount.start()
    directory = os.open(mount.directory, os.O_RDONLY)
    listings = []
    for name in "ab":
        mount.create(name)
        listings.append(os.listdir(directory))
    os.close(directory)
    same(listings, [["a"], ["a", "b"]])


@server_independent
def test_the_default_is_read_only(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start()
    for script in ("echo x > a", "touch b", "mkdir d", "rm -f a", "mv a b"):
        require("Read-only file system" in mount.shell(script, succeeds=False), script)
    same((mount.children(), mount.get("a")), (["a"], (b"old", 0)))


def test_stat_and_acl_are_extended_attributes(mount: Mount) -> None:
    mount.create("a", b"one", flags=1)
    mount.set("a", b"three")
    mount.start()
    found = {name: os.getxattr(mount / "a", name).decode() for name in os.listxattr(mount / "a")}
    same(found.pop("user.zookeeper.acl"), "world:anyone:cdrwa")
    stat = mount.stat("a")
    same({name: int(value, 0) for name, value in found.items()},
         {f"user.zookeeper.{name}": value % 2**64 for name, value in stat.items()})
    same((mount / "a").stat().st_mtime_ns, stat["mtime"] * 10**6)
    with fails(errno.ENODATA):
        os.getxattr(mount / "a", "user.zookeeper.other")


def test_watches_invalidate_the_cache(mount: Mount) -> None:
    mount.start()
    file = mount / "a"
    require(not file.exists(), "the file exists too early")
    mount.create("a", b"1")
    same(file.stat().st_size, 1)
    # Only `stat` is answered from the kernel's cache, whose lifetime exceeds the deadline.
    for data in (b"22", b"333"):
        mount.set("a", data)
        eventually(lambda size=len(data): file.stat().st_size == size, "the new size")
    mount.create("a/b", b"child")
    eventually(file.is_dir, "the leaf becomes a directory")
    same(((file / ".data").read_bytes(), (file / "b").stat().st_size), (b"333", 5))
    same((file / ".data").stat().st_size, 3)
    mount.set("a", b"4444")
    eventually(lambda: (file / ".data").stat().st_size == 4, "the new size of the data file")
    mount.delete("a/b")
    eventually(file.is_file, "the directory becomes a leaf")
    mount.delete("a")
    eventually(lambda: not file.exists(), "the file disappears")


def test_an_open_file_keeps_its_version(mount: Mount) -> None:
    mount.create("a", b"the first version")
    mount.start()
    with (mount / "a").open("rb", buffering=0) as old:
        same(old.read(4), b"the ")
        mount.set("a", b"second")
        eventually(lambda: (mount / "a").read_bytes() == b"second", "a new reader sees the change")
        same((os.fstat(old.fileno()).st_size, old.read()), (17, b"first version"))
        same(os.getxattr(old.fileno(), "user.zookeeper.version"), b"0")


def test_unreadable_nodes_are_not_absent(mount: Mount) -> None:
    mount.create("secret", b"x", CREATOR)
    mount.start("--write")
    same(mount.shell("stat -c '%n %a' *"), "secret 0\n")
    for script in ("cat secret", "grep -r x .", "echo y > secret", "rm -f secret", "mv secret other"):
        require("Permission denied" in mount.shell(script, succeeds=False), script)
    same(mount.get("secret"), (b"x", 0))


@server_independent
def test_other_users_need_allow_other_and_cannot_write(mount: Mount) -> None:
    def succeeds(script: str) -> bool:
        return not subprocess.run(["sh", "-c", script], cwd=mount.outside, user=65534, group=65534,
                                  capture_output=True).returncode

    mount.create("a", b"old")
    mount.outside.chmod(0o755)
    for options in ([], ["--allow-other"]):
        mount.start("--write", *options)
        same((succeeds("cat 'mount point/a'"), succeeds("echo new > 'mount point/a'")), (bool(options), False))
        mount.unmount()
    same(mount.get("a"), (b"old", 0))
