"""Checks of saves, editors and their failures."""

import errno
import os
import re
import resource
import signal
import subprocess
import sys

from harness import wire
from harness.expect import eventually, require, same
from harness.server import ZOOID

from .fixtures import ADMIN, ALL, CREATOR, CREDENTIALS, DELETE, MARKS, READ, Mount, fails, server_independent

pytestmark = MARKS

AUTHENTICATED = ("--write", "--auth", f"digest:{CREDENTIALS}")
VIM = "vim -u NONE -i NONE -N -es -c 'set backupskip= updatecount=200'"
"""By default, Vim makes no backups below /tmp."""


def test_a_save_is_one_write(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    large = bytes(range(256)) * 4092
    (mount.outside / "large").write_bytes(large)
    for version, (script, data) in enumerate([
        ("echo one > a", b"one\n"),
        ("echo two >> a", b"one\ntwo\n"),
        ("{ echo x; /bin/true; echo y; } > a", b"x\ny\n"),
        ('cp "$OUTSIDE/large" a', large),
        ('cat "$OUTSIDE/large" > a', large),
        ("truncate -s 2 a", large[:2]),
        (": > a", b""),
    ], start=1):
        mount.shell(script)
        require(mount.get("a") == (data, version), f"{script}: version {mount.get('a')[1]}")
        same(((mount / "a").stat().st_size, (mount / "a").read_bytes() == data), (len(data), True), script)
    os.truncate(mount / "a", 1)
    mount.shell("touch a empty; chmod 600 a; echo new > b")
    same([mount.get(name) for name in ("a", "empty", "b")], [(b"\0", 8), (b"", 0), (b"new\n", 0)])


def test_readers_never_see_a_partial_save(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    with (mount / "a").open("wb", buffering=0) as file:
        file.write(b"partial")
        same((mount.shell("cat a"), mount.get("a")), ("old", (b"old", 0)))
        os.fsync(file.fileno())
        same((mount.shell("cat a"), mount.get("a")), ("partial", (b"partial", 1)))
        file.write(b" and more")
    same(mount.get("a"), (b"partial and more", 2))


@server_independent
def test_a_synchronous_write_is_saved(mount: Mount) -> None:
    mount.start("--write")
    for name, flag in [("sync", os.O_SYNC), ("dsync", os.O_DSYNC)]:
        with fails(errno.ESTALE), open(os.open(mount / name, os.O_WRONLY | os.O_CREAT | flag), "wb", buffering=0) as file:
            for version in range(2):
                file.write(b"x")
                same(mount.get(name), (b"x" * (version + 1), version))
            mount.set(name, b"theirs")
            with fails(errno.ESTALE):
                file.write(b"x")
        same(mount.get(name), (b"theirs", 2))


def test_a_conflict_fails_close_and_fsync(mount: Mount) -> None:
    def recreate(name: str) -> None:
        mount.delete(name)
        mount.create(name, b"theirs")

    mount.start("--write")
    for name, change in [("changed", lambda name: mount.set(name, b"theirs")), ("recreated", recreate)]:
        mount.create(name, b"old")
        file = os.open(mount / name, os.O_WRONLY | os.O_TRUNC)
        os.write(file, b"ours")
        change(name)
        if name == "recreated":
            with fails(errno.ESTALE):
                os.fsync(file)
        with fails(errno.ESTALE):
            os.close(file)
        same((mount.get(name)[0], (mount / name).read_bytes()), (b"theirs", b"theirs"))
    with fails(errno.EEXIST), (mount / "new").open("wb") as new:
        new.write(b"ours")
        mount.create("new", b"theirs")
    same((mount / "new").read_bytes(), b"theirs")


def test_a_rename_is_checked_against_the_version_that_was_read(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    (mount / "a").read_bytes()
    (mount / "a.new").write_bytes(b"ours")
    mount.set("a", b"theirs")
    with fails(errno.ESTALE):
        os.rename(mount / "a.new", mount / "a")
    same((mount.get("a"), mount.get("a.new")), ((b"theirs", 1), (b"ours", 0)))
    (mount / "a").read_bytes()
    os.rename(mount / "a.new", mount / "a")
    same((mount.get("a"), mount.children()), ((b"ours", 2), ["a"]))


def test_an_oversized_file_changes_nothing(mount: Mount) -> None:
    mount.create("a", b"old")
    (mount.outside / "large").write_bytes(b"x" * (1023 * 1024 + 1))
    mount.start("--write")
    for script in ('cp "$OUTSIDE/large" a', 'cat "$OUTSIDE/large" > a', 'cp "$OUTSIDE/large" b',
                   'rsync "$OUTSIDE/large" a', 'sed -i "r $OUTSIDE/large" a', "truncate -s 1T a"):
        logged = len(mount.log())
        require("File too large" in mount.shell(script, succeeds=False), script)
        line = mount.log()[logged:]
        require(bool(re.search(rf'path="?{mount.root}/[ab]"? size=\d+ limit=1047552', line)), f"{script}: {line}")
        same((mount.get("a"), mount.children(), (mount / "a").read_bytes()), ((b"old", 0), ["a"], b"old"), script)
    mount.unmount()
    # The server closes the connection on a request above jute.maxbuffer.
    mount.start("--write", "--max-size", "2MiB")
    with fails(errno.EFBIG):
        (mount / "a").write_bytes(b"x" * 2**20)
    same(mount.get("a"), (b"old", 0))


@server_independent
def test_a_killed_writer_changes_nothing(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    program = "import os, sys; os.write(os.open(sys.argv[1], os.O_WRONLY | os.O_TRUNC), sys.argv[2].encode()); input('x')"
    fatal = (signal.SIGKILL, signal.SIGTERM, signal.SIGSEGV, signal.SIGABRT, signal.SIGQUIT)
    # A shell starts background jobs with SIGQUIT ignored.
    program = f"import signal; signal.signal(signal.SIGQUIT, signal.SIG_DFL); {program}"
    for number, data in [(number, data) for number in fatal for data in ("partial", "")]:
        with subprocess.Popen([sys.executable, "-c", program, mount / "a", data], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as writer:
            assert writer.stdout
            same(writer.stdout.read(1), b"x")
            resource.prlimit(writer.pid, resource.RLIMIT_CORE, (0, 0))
            writer.send_signal(number)
            same(writer.wait(), -number)
        same((mount.shell("cat a"), mount.get("a")), ("old", (b"old", 0)), f"after {number!r}")


@server_independent
def test_a_writer_outside_the_pid_namespace_fails_visibly(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.shell("mount -t tmpfs none . && mount --make-shared .")
    sidecar = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "unchanged"]
    mount.launch([*sidecar, *mount.command("--write")], stdout=subprocess.DEVNULL)
    try:
        eventually(lambda: "watching for changes" in mount.log(), mount.log_tail)
        (mount.outside / "new").write_text("new")
        for script in ("echo x > a", "echo x >> a", ": > a", "echo x > b", "sed -i s/o/x/ a", "mv a b",
                       "cp -f $OUTSIDE/new a", "install $OUTSIDE/new a"):
            require("Operation not permitted" in mount.shell(script, succeeds=False), script)
        with fails(errno.EPERM):
            os.truncate(mount / "a", 1)
        same((mount.shell("cat a"), mount.get("a"), mount.children()), ("old", (b"old", 0), ["a"]))
        eventually(lambda: "shareProcessNamespace" in mount.log(), "the log names the remedy")
        mount.shell(f"nsenter --pid=/proc/{mount.child.pid}/ns/pid_for_children sh -c 'echo x > a'")
        same(mount.get("a"), (b"x\n", 1))
    finally:
        while mount.is_mounted():
            subprocess.run(["umount", "--lazy", mount.directory], check=True)
        mount.wait()


def test_a_missing_permission_fails_the_open(mount: Mount) -> None:
    read_only = [(READ, "world", "anyone"), *CREATOR]
    mount.create("a", b"old", read_only)
    mount.create("d", b"", read_only)
    mount.create("d/b", b"old")
    mount.start("--write")
    require(not os.access(mount / "a", os.W_OK) and os.access(mount / "d/b", os.W_OK), "access(W_OK)")
    for script in ("echo x > a", "cp -f d/b a", "sed -i s/o/x/ a", "echo x > d/c", "mkdir d/c", "rm d/b"):
        require("Permission denied" in mount.shell(script, succeeds=False), script)
    for mode in ("no", "yes"):
        mount.shell(f"{VIM} -c 'set backupcopy={mode}' -c 's/old/new/' -c 'w!' -c 'q!' a", succeeds=False)
    same((mount.get("a"), mount.children(), mount.children("d")), ((b"old", 0), ["a", "d"], ["b"]))
    # Replacing a file needs no permission on its directory.
    mount.shell("sed -i s/old/new/ d/b")
    same(mount.get("d/b"), (b"new", 1))


def test_a_quota_is_reported(mount: Mount) -> None:
    mount.create("a", b"old")
    subprocess.run([ZOOID, "cli", "--server", f"127.0.0.1:{mount.port}", "setquota", "-B", "10", mount.root],
                   check=True, capture_output=True)
    mount.start("--write")
    with fails(errno.EDQUOT):
        (mount / "a").write_bytes(b"x" * 100)
    same(mount.get("a"), (b"old", 0))


def test_editors_keep_the_node_and_its_acl(mount: Mount) -> None:
    mount.create("d", b"v0\n", CREATOR)
    mount.create("d/a", b"v0\n", CREATOR)
    mount.start(*AUTHENTICATED)
    scripts = [f"{VIM} -c 'set backupcopy={mode}' -c 's/.*/NEW/' -c wq FILE" for mode in ("auto", "yes", "no")]
    scripts += ["sed -i s/.*/NEW/ FILE", 'echo NEW > "$OUTSIDE/new"; rsync -Ia "$OUTSIDE/new" FILE']
    for file, node in [("d/a", "d/a"), ("d/.data", "d")]:
        for version, script in enumerate(scripts, start=1):
            mount.shell(script.replace("NEW", f"v{version}").replace("FILE", file))
            same(mount.get(node), (f"v{version}\n".encode(), version), script)
            same(mount.shell(f"cat {file}; ls -A d"), f"v{version}\n.data\na\n", script)
        same(mount.schemes(node), ["digest"])
    same(mount.stat("d")["cversion"], 1, "changes of the children: temporary files must stay local")
    listing = mount.shell(f"""{VIM} -c 'call writefile(readdir("d"), $OUTSIDE . "/ls")' -c q d/a; cat "$OUTSIDE/ls" """)
    require(".a.swp" in listing, f"Vim created no swap file: {listing}")


def test_a_failed_save_in_vim_keeps_the_node(mount: Mount) -> None:
    mount.create("a", b"old\n", CREATOR)
    created = mount.stat("a")["czxid"]
    mount.start(*AUTHENTICATED, "--max-size", "100")
    for mode in ("no", "yes"):
        mount.shell(f"{VIM} -c 'set backupcopy={mode}' -c 'normal 200ax' -c w -c 'q!' a", succeeds=False)
        same((mount.get("a")[0], mount.stat("a")["czxid"], mount.shell("cat a")), (b"old\n", created, "old\n"), mode)


def test_a_conflict_in_vim_keeps_the_other_change(mount: Mount) -> None:
    proxy = mount.start_with_proxy("--write")
    for mode in ("no", "yes"):
        mount.create(mode, b"old\n")
        proxy.on_multi = lambda _, name=mode: mount.set(name, b"theirs\n")
        mount.shell(f"{VIM} -c 'set backupcopy={mode}' -c s/old/ours/ -c w -c 'q!' {mode}", succeeds=False)
        same((mount.get(mode), mount.shell(f"cat {mode}")), ((b"theirs\n", 1), "theirs\n"), mode)


def test_vim_notices_a_change_while_editing(mount: Mount) -> None:
    mount.create("a", b"old\n")
    mount.start("--write")
    # Vim compares the modification time with the one that it read.
    change = f'{ZOOID} set --server 127.0.0.1:{mount.port} {mount.node("a")} theirs; until grep -q theirs a; do :; done'
    mount.shell(f"""{VIM} -c s/old/ours/ -c 'call system("{change}")' -c w -c 'q!' a || true""")
    same(mount.get("a"), (b"theirs", 1))


def test_replacing_and_moving_keep_acls(mount: Mount) -> None:
    mount.create("secret", b"one", CREATOR)
    mount.create("private", b"", CREATOR)
    mount.create("private/a", b"a", CREATOR)
    mount.create("ephemeral", b"e", flags=wire.EPHEMERAL)
    mount.start(*AUTHENTICATED)
    mount.shell("echo two > new; mv new secret")
    same((mount.get("secret"), mount.schemes("secret")), ((b"two\n", 1), ["digest"]))
    mount.shell('sed -i.bak s/two/three/ secret; echo four > "$OUTSIDE/new"; mv "$OUTSIDE/new" secret')
    mount.shell("mv secret moved; echo b > private/b; mv private renamed; echo public > public")
    same(mount.shell("cat moved secret.bak renamed/*"), "four\ntwo\nab\n")
    for name in ("moved", "secret.bak", "renamed", "renamed/a", "renamed/b"):
        same(mount.schemes(name), ["digest"], name)
    require("not permitted" in mount.shell("mv ephemeral other", succeeds=False), "an ephemeral node was moved")
    same((mount.children(), mount.schemes("public")), (["ephemeral", "moved", "public", "renamed", "secret.bak"], ["world"]))


def test_a_masked_acl_is_never_copied(mount: Mount) -> None:
    mount.create("d", b"", [(ALL & ~ADMIN, "world", "anyone"), *CREATOR])
    mount.create("d/a")
    mount.start("--write")
    require("Permission denied" in mount.shell("echo x > d/b", succeeds=False), "a masked ACL was inherited")
    same(mount.children("d"), ["a"])


def test_trees_are_copied_and_removed(mount: Mount) -> None:
    mount.start("--write")
    mount.shell("""cd "$OUTSIDE"; mkdir -p tree/d/empty; cd tree
        for name in a d/.data d/..data d/.app.config 4913 sedation1 'x~'; do echo "$name" > "$name"; done
        chmod 600 d/.app.config sedation1""")
    for target, script in [("cp", 'cp -a "$OUTSIDE/tree" cp'), ("rsync", 'rsync -a "$OUTSIDE/tree/" rsync')]:
        mount.shell(f'{script}; diff -r "$OUTSIDE/tree" {target}')
        same(mount.children(target), ["4913", "a", "d", "sedation1", "x~"])
        same((mount.get(f"{target}/d")[0], mount.children(f"{target}/d")), (b"d/.data\n", [".app.config", ".data", "empty"]))
    mount.shell('rm -r "$OUTSIDE/tree/d"; rsync -rc --delete "$OUTSIDE/tree/" rsync; diff -r "$OUTSIDE/tree" rsync')
    mount.create("external", b"data")
    mount.create("external/a")
    mount.shell("rm external/a")
    require("not empty" in mount.shell("rmdir external", succeeds=False), "rmdir deleted a node's data")
    mount.shell("rm -r cp rsync external")
    same(mount.children(), [])


def test_empty_directories_outlast_the_mount(mount: Mount) -> None:
    mount.start("--write")
    mount.shell("""mkdir -p "$OUTSIDE/tree/refs/tags"; touch "$OUTSIDE/tree/empty"
        cp -a "$OUTSIDE/tree" copied; rsync -a "$OUTSIDE/tree/" old; mv old moved""")
    mount.unmount()
    mount.start("--write")
    mount.shell('for tree in copied moved; do diff -r "$OUTSIDE/tree" $tree; done; rmdir copied/refs/tags; touch moved/refs/tags/v1')
    same(mount.children("moved/refs/tags"), ["v1"])


def test_mkdir_needs_no_delete_permission(mount: Mount) -> None:
    mount.create("d", acl=[(ALL & ~DELETE, "world", "anyone")])
    mount.create("d/a")
    mount.start("--write")
    mount.shell("mkdir d/new; touch d/new/b")
    same(mount.children("d/new"), ["b"])
    require("no DELETE permission" in mount.log(), mount.log())


def test_a_file_can_be_renamed_while_it_is_open(mount: Mount) -> None:
    mount.create("a", b"old")
    mount.start("--write")
    with (mount / "b").open("wb", buffering=0) as file:
        file.write(b"one")
        os.rename(mount / "b", mount / "a")
        file.write(b" two")
    with (mount / "c").open("wb", buffering=0) as file:
        file.write(b"deleted")
        os.unlink(mount / "c")
    same((mount.shell("ls"), mount.get("a"), mount.children()), ("a\n", (b"one two", 2), ["a"]))


def test_files_with_temporary_names_are_stored(mount: Mount) -> None:
    names = ["#f#", "#notes#", ".f.swp", "f", "f~"]
    mount.start("--write")
    mount.shell("""cd "$OUTSIDE"; mkdir tree; for name in f f~ '#f#' '#notes#' .f.swp; do echo "$name" > "tree/$name"; done""")
    for tool in ("cp -a", "rsync -a", "mv"):
        target = tool.split()[0]
        mount.shell(f'{tool} "$OUTSIDE/tree/" {target}')
        same(mount.children(target), names, tool)
        same([mount.get(f"{target}/{name}")[0].decode() for name in names], [f"{name}\n" for name in names], tool)


def test_a_backup_name_is_an_ordinary_name_for_mv(mount: Mount) -> None:
    mount.create("s", b"secret", CREATOR)
    mount.start(*AUTHENTICATED)
    mount.shell("echo old > k; mv k k~; mv s s~; mv s~ s2")
    same((mount.shell("ls"), mount.children(), mount.schemes("s2")), ("k~\ns2\n", ["k~", "s2"], ["digest"]))
    mount.create("k", b"remote")
    same(mount.shell("cat k k~; echo new > k; mv -b k s2; cat s2 s2~"), "remoteold\nnew\nsecret")
    same((mount.schemes("s2"), mount.schemes("s2~")), (["digest"], ["digest"]))


def test_an_editors_rename_hides_nothing(mount: Mount) -> None:
    mount.create("a", b"old", CREATOR)
    mount.start(*AUTHENTICATED)
    (mount / "a").read_bytes()
    os.rename(mount / "a", mount / "a~")
    mount.set("a", b"remote")
    same(mount.shell("cat a a~; echo new > a; mv a~ b"), "remoteold")
    same((mount.get("a"), mount.get("b"), mount.schemes("b")), ((b"new\n", 2), (b"old", 0), ["digest"]))
    # The end of the mount stores the backup of an editor that is still running.
    (mount / "a").read_bytes()
    (mount / "a~").write_bytes(b"backup")
    mount.unmount()
    same((mount.get("a~"), mount.schemes("a~")), ((b"backup", 0), ["digest"]))


def test_backups_are_stored_with_the_acl_of_the_original(mount: Mount) -> None:
    scripts = [f"{VIM} -c 'set backup backupcopy={mode}' -c s/old/new/ -c wq FILE" for mode in ("yes", "no")]
    scripts += ["sed -i~ s/old/new/ FILE", "cp FILE FILE~; echo new > FILE", "cat FILE > FILE~; echo new > FILE"]
    mount.start(*AUTHENTICATED)
    for number, script in enumerate(scripts):
        name = f"f{number}"
        mount.create(name, b"old\n", CREATOR)
        mount.shell(script.replace("FILE", name))
        eventually(lambda name=name: f"{name}~" in mount.children(), script)
        same((mount.get(name), mount.get(f"{name}~"), mount.schemes(f"{name}~")),
             ((b"new\n", 1), (b"old\n", 0), ["digest"]), script)
    mount.shell("cp f0 '#f0#'; cp f0 .f0.swp; sed -i~ s/new/newer/ f0")
    eventually(lambda: "f0~" in mount.children() and mount.get("f0~")[0] != b"old\n", "the second backup")
    same((mount.get("f0"), mount.get("f0~")[0]), ((b"newer\n", 2), b"new\n"))
    same((mount.schemes("#f0#"), mount.schemes(".f0.swp")), (["digest"], ["digest"]))
