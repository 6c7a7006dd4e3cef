"""What `zooid cli` has beyond zkCli.sh: subtrees shown, searched, copied, moved, exported, compared; an editor; JSON."""

import json
import os
import shutil
import subprocess
import time

import pytest

from harness.expect import DEADLINE_S, Failure, eventually, require, same
from harness.plugin import java_mark, zooid_only
from harness.server import AGAINST_JAVA, KIND

pytestmark = java_mark(KIND)

ALL = "world:anyone:cdrwa"


def grown(lab, *lines):
    """Runs lines that must succeed."""
    result = lab.cli(stdin="".join(line + "\n" for line in lines))
    same([line for line in result.err.splitlines() if not line.startswith("Created ")], [], "errors")


def orchard(lab, top="/app"):
    """A tree with all that is awkward: no data, none at all, lists, blanks, letters that are not ASCII."""
    grown(
        lab,
        f"create {top}",
        f'create {top}/config "host=a\tport=1" {ALL}',
        f"create {top}/config/empty \"\"",
        f"create {top}/locked secret world:anyone:r,ip:10.0.0.1:cdrwa",
        f'create "{top}/two words" x',
        f"create {top}/größe 12",
        f"create {top}/@data at",
        f"create {top}/binary",
        f"set {top}/binary -b /wD/",
    )


UNTYPED = "the source does not reveal node types, so the new nodes are persistent\n"
ON_JAVA = UNTYPED if AGAINST_JAVA else ""
EXPORT_ON_JAVA = "the server does not reveal node types, so containers and TTL nodes are exported as persistent nodes\n" if AGAINST_JAVA else ""


def test_trees_show_sizes(lab):
    orchard(lab)
    lab.cli("tree", "/app").ok(
        """/app (8 nodes, 27 B)
├── @data (2 B)
├── binary (3 B)
├── config (2 nodes, 13 B)
│   └── empty (0 B)
├── größe (2 B)
├── locked (6 B)
└── two words (1 B)
"""
    )
    lab.cli("tree", "-L", "0", "/app").ok("/app (8 nodes, 27 B)\n")
    grown(lab, "create /wide", *[f"create /wide/{number:03}" for number in range(103)])
    lines = lab.cli("tree", "/wide").out.splitlines()
    same((len(lines), lines[0], lines[-1]), (102, "/wide (104 nodes, 0 B)", "└── ... and 3 more"))


def test_nodes_are_found_by_name_size_age_and_owner(lab):
    orchard(lab)
    lab.cli("find", "/app").ok(
        "/app\n/app/@data\n/app/binary\n/app/config\n/app/config/empty\n/app/größe\n/app/locked\n/app/two words\n"
    )
    lab.cli("find", "-name", "*o*", "/app").ok("/app/config\n/app/locked\n/app/two words\n")
    lab.cli("find", "/app", "-larger", "5", "-smaller", "0.01k").ok("/app/locked\n")
    lab.cli("find", "/app", "-older", "1h").ok()
    lab.cli("find", "/app", "-newer", "1h", "-depth", "0").ok("/app\n")
    same(lab.cli(stdin="create -e /app/mine\nfind -ephemeral /app\n").out, "/app/mine\n")
    lab.cli("find", "/app", "-larger", "much").fails(
        "much is not a size, such as 200, 10k or 1M\nusage: " + lab.cli("help", "find").out.splitlines()[0] + "\n"
    )
    found = json.loads(lab.cli("find", "--json", "-name", "locked", "/app").out)
    same((found["path"], found["stat"]["bytes"]), ("/app/locked", 6))


def test_data_are_searched(lab):
    orchard(lab)
    grown(lab, 'set /app "first line"')
    lab.cli("grep", "^host=[ab]", "/app").ok("/app/config:host=a\tport=1\n")
    lab.cli("grep", "-il", "SECRET|line", "/app").ok("/app\n/app/locked\n")
    lab.cli("grep", "nowhere", "/app").fails("")
    same(lab.cli("grep", "(", "/app").code, 1)


def test_cp_copies_data_and_acls(lab):
    orchard(lab)
    lab.cli("cp", "-r", "/app", "/copy").ok(err=ON_JAVA + "8 nodes copied, in one transaction\n")
    lab.cli("diff", "/app", "/copy").ok()
    same(lab.cli("getAcl", "/copy/locked").out, lab.cli("getAcl", "/app/locked").out)
    # Again: there is nothing left to do.
    lab.cli("cp", "-r", "/app", "/copy").ok(err="0 nodes copied, nothing to change\n")
    grown(lab, "set /copy/größe 13")
    same(lab.cli("cp", "-r", "/app", "/copy").code, 1)
    lab.cli("get", "/copy/größe").ok("13\n")
    lab.cli("cp", "-r", "-f", "/app", "/copy").ok(err="1 node copied, in one transaction\n")
    lab.cli("get", "/copy/größe").ok("12\n")
    lab.cli("cp", "/app/config", "/copy/binary/").ok(
        err="the children of /app/config were not copied: use cp -r\n" + ON_JAVA + "1 node copied, in one transaction\n"
    )
    lab.cli("ls", "/copy/binary/config").ok("[]\n")
    lab.cli("cp", "-r", "/app", "/app/x").fails("cannot copy /app into itself (/app/x)\n")
    lab.cli("cp", "/app", "/no/where").fails("Node does not exist: /no (create it first)\n")


def test_sequence_numbers_continue_in_a_copy(lab):
    """Those of a queue from which items were taken: the copy has had fewer children than the numbers say."""
    grown(lab, "create /q", *["create -s /q/i- x"] * 4, "delete /q/i-0000000000", "delete /q/i-0000000001")
    lab.cli("cp", "-r", "/q", "/copy").ok(err=ON_JAVA + "3 nodes copied, in one transaction\n")
    lab.cli("import", "-", "/back", stdin=lab.cli("export", "/q").out).ok(err=ON_JAVA + "3 nodes imported, in one transaction\n")
    lab.cli("mv", "-r", "/q", "/moved").ok(err=ON_JAVA + "3 nodes moved, in one transaction\n")
    for path in ("/copy", "/back", "/moved"):
        lab.cli("create", "-s", f"{path}/i-").ok(err=f"Created {path}/i-0000000004\n")
        lab.cli("ls", path).ok("[i-0000000002, i-0000000003, i-0000000004]\n")


def test_moves_are_one_transaction_or_say_so(lab):
    orchard(lab)
    lab.cli("mv", "/app", "/new").fails("Node not empty: /app (mv -r moves a subtree)\n")
    lab.cli("mv", "-r", "/app", "/new").ok(err=ON_JAVA + "8 nodes moved, in one transaction\n")
    lab.cli("ls", "/").ok("[new]\n")
    lab.cli("get", "/new/two words").ok("x\n")
    result = lab.cli(stdin="create -e /new/mine\nmv -r /new /newer\n")
    same("is an ephemeral node" in result.err, True, result.err)
    lab.cli("get", "/new/two words").ok("x\n")
    # More than one transaction holds.
    lines = ['{"path":"/many"}'] + ['{"path":"/many/%04d","text":"%d"}' % (node, node) for node in range(1200)]
    same(lab.cli("import", "-", stdin="\n".join(lines)).code, 0)
    # One that may not be read ends the move before anything is written.
    grown(lab, "create /many/shut x digest:bob:abcdefghijklmnopqrstuvwxyz1=:cdrwa")
    rest = "run `cp -r /many /half` and, only if that succeeds, `rm -r /many`"
    result = lab.cli("mv", "-r", "/many", "/half")
    same((result.code, "nothing was changed" in result.err), (1, True), result.err)
    grown(lab, "create /half")
    lab.cli("mv", "-r", "/many", "/half").fails(f"Node already exists: /half (to finish an interrupted move, {rest})\n")
    grown(lab, "delete /many/shut")
    result = lab.cli("mv", "-r", "/many", "/moved")
    same((result.code, result.err.split(",")[0]), (0, ON_JAVA.split(",")[0] or "1201 nodes moved"), result.err)
    same("other clients may have seen a partial result" in result.err, True, result.err)
    lab.cli("getAllChildrenNumber", "/moved").ok("1200\n")
    lab.cli("get", "/moved/1199").ok("1199\n")
    lab.cli("stat", "/many").fails("Node does not exist: /many\n")
    # A node that stays in the source can be newer than its copy. The advice must not lose it.
    grown(lab, "create /moved/kept x world:anyone:crwa", "create /moved/kept/child old")
    result = lab.cli("mv", "-r", "/moved", "/last")
    same((result.code, "run `cp -r -f /moved /last` and, only if" in result.err), (1, True), result.err)
    grown(lab, "set /moved/kept/child new")
    same(lab.cli("cp", "-r", "-f", "/moved", "/last").code, 0)
    lab.cli("get", "/last/kept/child").ok("new\n")
    lab.cli("get", "/last/1199").ok("1199\n")


def test_export_and_import_round_trip(lab):
    orchard(lab)
    for name in ("app.json", "app.tar", "app.tar.gz"):
        file = os.path.join(lab.directory, name)
        lab.cli("export", "/app", file).ok(err=EXPORT_ON_JAVA + f"8 nodes exported to {file}\n")
        lab.cli("import", file, "/back").ok(err=ON_JAVA + "8 nodes imported, in one transaction\n")
        lab.cli("diff", "/app", "/back").ok()
        lab.cli("diff", "-file", file, "/back").ok()
        grown(lab, "set /back/config changed", "delete /back/binary", "create /back/new 1")
        result = lab.cli("diff", "-file", file, "/back")
        same(result.code, 1)
        same(
            result.out,
            "- /binary (3 bytes)\n~ /config data (13 bytes to 7 bytes)\n    -host=a\tport=1\n    +changed\n+ /new (1 bytes)\n",
        )
        lab.cli("import", "-f", file, "/back").ok(
            err=ON_JAVA + "kept 1 node not in the file, such as /back/new: import --delete removes such nodes\n"
            "2 nodes imported, in one transaction\n"
        )
        lab.cli("import", "--delete", file, "/back").ok(err="0 nodes imported and 1 deleted, in one transaction\n")
        lab.cli("diff", "-file", file, "/back").ok()
        grown(lab, "deleteall /back")
    # From one shell into another, and where it was.
    whole = lab.cli("export", "/app")
    grown(lab, "deleteall /app")
    lab.cli("import", "-", stdin=whole.out).ok(err=ON_JAVA + "8 nodes imported, in one transaction\n")
    same(lab.cli("export", "/app").out, whole.out)
    lab.cli("diff", "-file", "-", stdin=whole.out).ok()
    lab.cli("import", "-", stdin="{}").fails("-: missing field `path` at line 1 column 2\n")
    lab.cli("import", "/no/file").fails("/no/file: No such file or directory (os error 2)\n")


def test_export_writes_into_a_fifo(lab):
    grown(lab, "create /app x")
    pipe = os.path.join(lab.directory, "pipe")
    os.mkfifo(pipe)
    reader = subprocess.Popen(["cat", pipe], stdout=subprocess.PIPE)
    try:
        lab.cli("export", "/app", pipe).ok(err=EXPORT_ON_JAVA + f"1 node exported to {pipe}\n")
        same(reader.communicate(timeout=DEADLINE_S)[0].decode(), lab.cli("export", "/app").out)
    finally:
        reader.kill()
        reader.wait()


def test_an_archive_is_edited_as_files(lab):
    orchard(lab)
    file, folder = os.path.join(lab.directory, "edit.tar"), os.path.join(lab.directory, "edit")
    lab.cli("export", "/app", file).ok(err=EXPORT_ON_JAVA + f"8 nodes exported to {file}\n")
    os.mkdir(folder)
    subprocess.run(["tar", "xf", file, "-C", folder], check=True)
    with open(f"{folder}/größe", "w") as node:
        node.write("14")
    with open(f"{folder}/config/new", "w") as node:
        node.write("1")
    subprocess.run(["tar", "cf", file, "-C", folder, "."], check=True)
    lab.cli("import", "-f", file, "/app").ok(err=ON_JAVA + "2 nodes imported, in one transaction\n")
    lab.cli("get", "/app/größe").ok("14\n")
    lab.cli("getAcl", "/app/locked").ok(lab.cli("getAcl", "/app/locked").out)


def test_ephemeral_nodes_stay_with_their_session(lab):
    out = lab.cli(stdin="create /app\ncreate -e /app/mine x\nexport /app\n").out
    same([json.loads(line).get("ephemeral") for line in out.splitlines()], [None, True, None])
    lab.cli("import", "-", "/back", stdin=out).ok(
        err="1 node skipped: -e creates ephemeral nodes in this session\n"
        + ON_JAVA + "1 node imported, in one transaction\n"
    )
    lab.cli("ls", "/back").ok("[]\n")


def test_hidden_passwords_are_not_copied(lab):
    """A list with a hidden password would lock everybody out."""
    grown(lab, "create /app", "create /app/shut x world:anyone:r,digest:bob:abcdefghijklmnopqrstuvwxyz1=:cdrwa")
    acl = lab.cli("getAcl", "/app/shut").out
    require("bob:x\n" in acl, f"the server does not mask the password: {acl}")
    result = lab.cli("cp", "-r", "/app", "/copy")
    same((result.code, "hides the password" in result.err), (1, True), result.err)
    lab.cli("ls", "/").ok("[app]\n")


def test_denied_create_in_a_move_is_explained(lab):
    grown(lab, "create /app", "create /app/key x", "create /shut x world:anyone:r")
    why = "(the ACL of {0} denies CREATE: authenticate as a user who has it, or as super)\n"
    lab.cli("mv", "-r", "/app", "/shut/app").fails("Insufficient permission : /shut/app " + why.format("/shut"))
    lab.cli("get", "/app/key").ok("x\n")


def test_edit_detects_a_concurrent_change(lab, monkeypatch):
    grown(lab, "create /a old")
    script = os.path.join(lab.directory, "editor")
    with open(script, "w") as file:
        file.write('#!/bin/sh\necho "$NEW" >"$1"\nif [ -n "$THEN" ]; then eval "$THEN"; fi\n')
    os.chmod(script, 0o755)
    for name, value in {"EDITOR": script, "NEW": "new", "VISUAL": ""}.items():
        monkeypatch.setenv(name, value)
    lab.cli("edit", "/a").ok()
    lab.cli("get", "/a").ok("new\n")
    lab.cli("edit", "/a").ok(err="/a is unchanged\n")
    monkeypatch.setenv("NEW", "mine")
    monkeypatch.setenv("THEN", " ".join(lab.words("set", "/a", "theirs")))
    result = lab.cli("edit", "/a")
    same(result.code, 1)
    said, file = result.err.strip().split(" Your text is in ")
    same(said, "another client changed /a: nothing was written.")
    with open(file) as kept:
        same(kept.read(), "mine\n")
    os.remove(file)
    lab.cli("get", "/a").ok("theirs\n")


def test_every_command_has_json_output(lab):
    grown(lab, "create /a 1")
    for line, key in [
        ("ls /", "children"),
        ("ls -s /", "stat"),
        ("ls -R /", "path"),
        ("get /a", "text"),
        ("get -b /a", "base64"),
        ("stat /a", "stat"),
        ("set /a 2", "stat"),
        ("create /b", "created"),
        ("getAcl /a", "acl"),
        ("setAcl /a world:anyone:cdrwa", "stat"),
        ("setAcl -R /a world:anyone:cdrwa", "stat"),
        ("delete /b", "deleted"),
        ("getAllChildrenNumber /", "below"),
        ("getEphemerals", "ephemerals"),
        ("sync /", "synced"),
        ("whoami", "identities"),
        ("config", "config"),
        ("version", "version"),
        ("printwatches", "printwatches"),
        ("tree /", "nodes"),
        ("find /", "stat"),
        ("grep 2 /", "line"),
        ("cp /a /c", "copied"),
        ("mv /c /d", "moved"),
        ("rm /d", "deleted"),
    ]:
        result = lab.cli(*line.split(), "--json")
        same((result.code, result.err.removeprefix(ON_JAVA)), (0, ""), line)
        for text in result.out.splitlines():
            if key not in json.loads(text):
                raise Failure(f"{line}: {text} has no {key}")
    same(lab.cli("diff", "--json", "/", "/a").code, 1)
    # For all commands of a pipe, too.
    words = [lab.words()[0], "cli", "--json", *lab.words()[2:]]
    process = subprocess.run(words, input=b"get /a\nhistory\n", capture_output=True, check=True)
    same([sorted(json.loads(line)) for line in process.stdout.splitlines()], [["path", "text"]] + [["command", "number"]] * 2)


def test_nodes_of_a_megabyte(lab):
    """A transaction of several would be too long for the server."""
    lines = [json.dumps({"path": "/large"})]
    lines += [json.dumps({"path": f"/large/{number}", "text": str(number) * 1_000_000}) for number in range(4)]
    text = "\n".join(lines)
    result = lab.cli("import", "-", stdin=text)
    same(result.code, 0, result.err)
    lab.cli("tree", "/large").ok(
        "/large (5 nodes, 4.0 MB)\n├── 0 (1.0 MB)\n├── 1 (1.0 MB)\n├── 2 (1.0 MB)\n└── 3 (1.0 MB)\n"
    )
    same(lab.cli("mv", "-r", "/large", "/moved").code, 0)
    same(lab.cli("get", "/moved/3").out, "3" * 1_000_000 + "\n")


def test_unreadable_nodes_are_reported(lab):
    grown(lab, "create /app", "create /app/open x", "create /app/shut x digest:bob:abcdefghijklmnopqrstuvwxyz1=:cdrwa")
    for command, out in [
        ("find /app", "/app\n/app/open\n/app/shut\n"),
        ("ls -R /app", "/app\n/app/open\n/app/shut\n"),
        ("grep x /app", "/app/open:x\n"),
        ("tree -L 0 /app", "/app (3 nodes, 1 B)\n"),
    ]:
        result = lab.cli(*command.split())
        same((result.code, result.out), (1, out), command)
        same(result.err.splitlines()[0], "Insufficient permission : /app/shut", command)


def test_export_survives_a_restart(lab):
    nodes = 3000
    lines = ['{"path":"/app"}'] + ['{"path":"/app/%04d","text":"%s"}' % (node, "x" * 100) for node in range(nodes)]
    same(lab.cli("import", "-", stdin="\n".join(lines)).code, 0)
    export = subprocess.Popen(lab.words("export", "/app"), stdout=subprocess.PIPE)
    try:
        # It waits for its reader, with most of the nodes before it.
        begin = export.stdout.read(1)
        lab.server.kill()
        lab.server.start().wait_ready()
        found = (begin + export.stdout.read()).splitlines()
        same((export.wait(), len(found)), (0, nodes + 2))
        same(json.loads(found[-2])["path"], f"/app/{nodes - 1:04}")
    finally:
        export.kill()
        export.wait()


def test_import_rejects_an_unknown_key_before_it_writes(lab):
    grown(lab, "create /a old")
    # The error follows more nodes than one transaction holds.
    lines = ['{"path":"/a","text":"new"}'] + ['{"path":"/a/%d"}' % node for node in range(2000)]
    result = lab.cli("import", "-f", "-", stdin="\n".join([*lines, '{"path":"/a/z","data":"x"}']))
    same((result.code, "unknown field `data`" in result.err, "line 2002" in result.err), (1, True, True), result.err)
    lab.cli("get", "/a").ok("old\n")
    lab.cli("ls", "/a").ok("[]\n")


def test_import_keeps_what_the_file_omits(lab):
    grown(lab, "create /a old world:anyone:rwa", "create /null")
    said = "1 node kept data or an ACL that the file does not specify\n1 node imported, in one transaction\n"
    lab.cli("import", "-f", "-", stdin='{"path":"/a","text":"new"}').ok(err=said)
    lab.cli("getAcl", "/a").ok("'world,'anyone\n: rwa\n")
    lab.cli("import", "-f", "-", stdin='{"path":"/a","acl":["world:anyone:cdrwa"]}').ok(err=said)
    lab.cli("get", "/a").ok("new\n")
    # An export states null data explicitly.
    same(lab.cli("import", "-f", "-", "/a", stdin=lab.cli("export", "/null").out).code, 0)
    lab.cli("get", "/a").ok("null\n")


def test_import_deletes_only_what_an_export_could_contain(lab):
    file = os.path.join(lab.directory, "prune.json")
    grown(lab, "create /a")
    same(lab.cli("export", "/a", file).code, 0)
    grown(lab, "create /a/old", "create /a/old/x", "create /a/secret x world:anyone:w")
    result = lab.cli("import", "--delete", "-", stdin='{"path":"/a"}')
    same((result.code, "needs a regular file" in result.err), (1, True), result.err)
    result = lab.cli(stdin=f"create -e /a/mine\nimport --delete {file}\nls /a\n")
    same((result.out, "Insufficient permission : /a/secret" in result.err), ("[mine, secret]\n", True), result.err)


def test_sequence_counters_survive_without_sequential_children(lab):
    """A lock directory whose holders are gone: its numbers are fencing tokens."""
    grown(lab, "create /locks", "create /locks/l", "create /locks/l/note", *["create -s -e /locks/l/x-"] * 9)
    copies = ["/copy", "/moved"]
    same(lab.cli("cp", "-r", "/locks", "/copy").code, 0)
    for name in ("locks.json", "locks.tar"):
        file = os.path.join(lab.directory, name)
        same((lab.cli("export", "/locks", file).code, lab.cli("import", file, f"/{name}").code), (0, 0))
        copies.append(f"/{name}")
    same(lab.cli("mv", "-r", "/locks", "/moved").code, 0)
    for path in copies:
        lab.cli("create", "-s", f"{path}/l/x-").ok(err=f"Created {path}/l/x-0000000010\n")
    # A name that only looks sequential raises no counter.
    same(lab.cli("import", "-", stdin='{"path":"/ids"}{"path":"/ids/0123456789"}').code, 0)
    lab.cli("create", "-s", "/ids/x-").ok(err="Created /ids/x-0000000001\n")
    result = lab.cli("import", "-", stdin='{"path":"/far","next_sequence":2000000000}')
    same((result.code, "/far: cannot raise the sequence counter from 0 to 2000000000" in result.err), (1, True), result.err)
    same(lab.cli("stat", "/far").code, 1)


@zooid_only
def test_copies_continue_a_counter_beyond_the_steps(lab):
    same(lab.cli("import", "-", stdin='{"path":"/old"}{"path":"/old/q","next_sequence":1500000000}').code, 0)
    same(lab.cli("cp", "-r", "/old", "/copy").code, 0)
    same(lab.cli("mv", "-r", "/old", "/moved").code, 0)
    for path in ("/copy", "/moved"):
        lab.cli("create", "-s", f"{path}/q/x-").ok(err=f"Created {path}/q/x-1500000000\n")
    result = lab.cli("import", "-", stdin='{"path":"/copy/q","next_sequence":1600000000}')
    same((result.code, "0 nodes imported, but sequence counters were raised" in result.err), (0, True), result.err)
    lab.cli("setAcl", "/moved/q", "world:anyone:cdrw").ok()
    same(lab.cli("mv", "-r", "/moved", "/again").code, 0)
    lab.cli("getAcl", "/again/q").ok("'world,'anyone\n: cdrw\n")
    lab.cli("create", "-s", "/again/q/x-").ok(err="Created /again/q/x-1500000001\n")


def test_diff_does_not_report_an_unreadable_node_as_missing(lab):
    grown(lab, "create /a", "create /a/s", "create /a/s/x", "cp -r /a /b --json", "setAcl /b/s world:anyone:cdwa")
    lab.cli("diff", "/a", "/b").fails("Insufficient permission : /b/s\n1 node not compared\n")


def test_archives_follow_the_habits_of_tar(lab):
    grown(lab, "create /a", "create /a/k 1")
    file, folder = os.path.join(lab.directory, "habits.tar.gz"), os.path.join(lab.directory, "habits")
    same(lab.cli("export", "/a", file).code, 0)
    os.mkdir(folder)
    subprocess.run(["tar", "xzf", file, "-C", folder], check=True)
    shutil.copy(f"{folder}/k", f"{folder}/k~")
    subprocess.run(["tar", "czf", file, "-C", folder, "."], check=True)
    result = lab.cli("import", file, "/b")
    same((result.code, "k~: this looks like a file left by an editor" in result.err), (1, True), result.err)
    lab.cli("ls", "/").ok("[a]\n")
    os.remove(f"{folder}/k~")
    archive = subprocess.run(["tar", "cf", "-", "-C", folder, "."], check=True, capture_output=True).stdout
    subprocess.run(lab.words("import", "-", "/b"), input=archive, check=True, capture_output=True)
    lab.cli("diff", "/a", "/b").ok()
    result = lab.cli("export", "/a", f"{folder}.zip")
    same((result.code, os.path.exists(f"{folder}.zip")), (1, False), result.err)


def test_an_export_replaces_the_target_of_a_link_and_keeps_its_mode(lab):
    grown(lab, "create /a")
    file, link = os.path.join(lab.directory, "target.json"), os.path.join(lab.directory, "link.json")
    os.symlink(file, link)
    for mode in (0o600, 0o640):
        same(lab.cli("export", "/a", link).code, 0)
        same((os.path.islink(link), os.stat(file).st_mode & 0o777), (True, mode))
        os.chmod(file, 0o640)
    lab.cli("export", "/missing", link).fails("Node does not exist: /missing\n")
    lab.cli("diff", "-file", link).ok()


def test_data_comes_from_a_file_or_a_pipe(lab):
    file = os.path.join(lab.directory, "data.bin")
    with open(file, "wb") as out:
        out.write(b"\xff\x00\n")
    lab.cli("create", "/a", "--file", file, "world:anyone:rw").ok(err="Created /a\n")
    lab.cli("get", "-b", "/a").ok("/wAK\n")
    lab.cli("set", "/a", "-", stdin="x").fails(
        "- is ambiguous: use `--file -` to read standard input, or `-- -` to store a dash\n"
    )
    lab.cli("set", "/a", "--file", "-", stdin="x").ok()
    lab.cli("get", "/a").ok("x\n")
    lab.cli("set", "/a", "--", "-").ok()
    lab.cli("get", "/a").ok("-\n")
    result = lab.cli(stdin="set /a --file -\nimport -\nget /a\n")
    same((result.out, result.err.count("standard input holds the commands")), ("-\n", 2), result.err)
    result = lab.cli("set", "/a", "--file", "-", stdin="x" * 2_000_000)
    same((result.code, "jute.maxbuffer" in result.err), (1, True), result.err)


def test_create_makes_parents_on_request(lab):
    lab.cli("create", "/x/y/z").fails(
        "Node does not exist: /x/y/z (its parent /x/y is missing; `create -p` creates parents)\n"
    )
    lab.cli("create", "-p", "/x/y/z", "1").ok(err="Created /x/y/z\n")
    lab.cli("create", "-p", "/x/y/z").ok()
    lab.cli("create", "-p", "/x/y/z", "2").fails("Node already exists: /x/y/z\n")


def test_paths_are_relative_after_cd(lab):
    lines = ["create -p /a/b", "cd a", "create c data", "cp c b/", "cd b", "pwd", "ls", "get ../c", "cd /no"]
    result = lab.cli(stdin="\n".join(lines))
    same((result.out, result.err.splitlines()[-1]), ("/a/b\n[c]\ndata\n", "Node does not exist: /no"))
    same(lab.cli("cd", "/a").code, 1)


def test_scripts_and_exports_may_be_utf16(lab):
    for words, text in [(["import", "-"], '{"path":"/é","text":"ü"}\r\n'), ([], "create /é/ö ä\r\n")]:
        subprocess.run(lab.words(*words), input=text.encode("utf-16"), check=True, capture_output=True)
    lab.cli("grep", ".", "/é").ok("/é:ü\n/é/ö:ä\n")


def test_the_shell_takes_the_shared_connection_options(lab):
    grown(lab, "addauth digest bob:pw", "create /mine secret auth::cdrwa")
    program, _, _, server = lab.words()
    file = os.path.join(lab.directory, "auth")
    with open(file, "w") as out:
        out.write("digest:bob:pw\n")
    for options, variables in [
        ([f"--server={server}", "--auth", "digest:bob:pw"], {}),
        (["-server", server, "--auth-file", file], {}),
        (["-server", server], {"ZOOID_AUTH": "digest:bob:pw"}),
        ([], {"ZOOID_SERVER": server, "ZOOID_AUTH": "digest:bob:pw"}),
    ]:
        words = [program, "cli", *options, "get", "/mine"]
        process = subprocess.run(words, env=os.environ | variables, capture_output=True, check=False)
        same((process.stdout, process.stderr), (b"secret\n", b""), f"{options} {variables}")


def output_of(lab, *words):
    """Runs a command that handles many nodes, and returns its output."""
    return subprocess.run(lab.words(*words), capture_output=True, check=True, timeout=900).stdout.decode()


def wide(lab, count, width):
    """Creates /wide with `count` children, not in the order of their names, and returns the sorted names."""
    names = [f"{number:0{width}}" for number in range(count)]
    file = os.path.join(lab.directory, "wide.json")
    with open(file, "w") as out:
        out.write('{"path":"/wide"}\n')
        out.writelines('{"path":"/wide/%s"}\n' % name for name in names[1::2] + names[::2])
    output_of(lab, "import", file)
    return names


def test_a_directory_above_one_megabyte(lab):
    names = wide(lab, 3000, 400)
    same(lab.cli("ls", "/wide").out == f"[{', '.join(names)}]\n", True, "the sorted names")
    listing = json.loads(lab.cli("ls", "-s", "--json", "/wide").out)
    same((listing["children"] == names, listing["path"], listing["stat"]["children"]), (True, "/wide", 3000))
    same(len(output_of(lab, "export", "/wide").splitlines()), 3002)

    def warnings():
        return [line for line in lab.server.log().splitlines() if "that Java clients accept" in line and f"{lab.root}/wide" in line]

    if not AGAINST_JAVA:
        eventually(warnings, "the server warns about the directory")
        same(len(warnings()), 1)
    output_of(lab, "deleteall", "/wide")
    lab.cli("ls", "/").ok("[]\n")


@pytest.mark.slow
def test_a_million_children(lab):
    """Prints the time and peak memory of each command."""
    names = wide(lab, int(os.environ.get("CHILDREN", "1000000")), 20)
    measure(lab, "ls", "/wide")
    same(output_of(lab, "ls", "/wide") == f"[{', '.join(names)}]\n", True, "the sorted names")
    measure(lab, "deleteall", "/wide")
    lab.cli("ls", "/").ok("[]\n")


@pytest.mark.slow
def test_a_million_nodes(lab):
    """Prints the time and peak memory of each command."""
    file = os.path.join(lab.directory, "million.json")
    with open(file, "w") as out:
        out.write('{"path":"/big"}\n')
        for folder in range(int(os.environ.get("FOLDERS", "1000"))):
            out.write('{"path":"/big/%04d"}\n' % folder)
            for node in range(999):
                out.write('{"path":"/big/%04d/%03d","text":"x"}\n' % (folder, node))
    for words in [
        ["import", file],
        ["tree", "-L", "0", "/big"],
        ["find", "-name", "none", "/big"],
        ["export", "/big", os.path.join(lab.directory, "again.json")],
        ["diff", "-file", file],
        ["ls", "-R", "/big"],
        ["deleteall", "/big"],
    ]:
        measure(lab, *words)


def measure(lab, *words):
    start = time.monotonic()
    call = ["python3", "-c", MEASURE, *lab.words(*words)]
    process = subprocess.run(call, stdout=subprocess.PIPE, check=True, timeout=900)
    said = process.stdout.decode().splitlines()
    print(f"# {words[0]}: {time.monotonic() - start:.1f} s, {said[-1]} MB", flush=True)


MEASURE = """
import resource, subprocess, sys
process = subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss // 1024)
sys.exit(process.returncode)
"""
