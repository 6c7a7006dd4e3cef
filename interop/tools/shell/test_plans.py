"""`import`, `export`, `cp`, `mv`, `rm` and `find` refuse, or show, what they would do before they write."""

import json
import subprocess
from pathlib import Path

import pytest

from harness.plugin import java_mark, zooid_only
from harness.server import KIND

from .lab import Lab

pytestmark = java_mark(KIND)


def succeeds(lab, *words, stdin=None):
    result = lab.cli(*words, stdin=stdin)
    assert result.code == 0, result.err
    return result


def refused(lab, message, *words, stdin=None):
    result = lab.cli(*words, stdin=stdin)
    assert result.code == 1 and message in result.err, result.err


def plant(lab, *paths):
    succeeds(lab, "import", "-", stdin="".join(json.dumps({"path": path, "text": "x"}) for path in paths))


def listed(lab, path):
    return succeeds(lab, "find", path).out.split()


def test_an_incomplete_export_deletes_nothing(lab):
    plant(lab, "/app", "/app/a", "/app/b")
    lines = succeeds(lab, "export", "/app").out.splitlines(keepends=True)
    refused(lab, "the export is incomplete", "import", "--delete", "-", stdin="".join(lines[:2]))
    assert listed(lab, "/app") == ["/app", "/app/a", "/app/b"]
    succeeds(lab, "import", "--delete", "-", stdin="".join(lines[:2] + lines[3:]))
    assert listed(lab, "/app") == ["/app", "/app/a"]


@pytest.mark.parametrize("name", ["app.json", "app.tar", "app/"])
def test_a_failed_export_replaces_nothing(lab, name):
    file = f"{lab.directory}/{name}"
    plant(lab, "/app", "/app/a")
    succeeds(lab, "export", "/app", file)
    succeeds(lab, stdin="set /app/a new\ncreate /app/secret x world:anyone:w\n")
    refused(lab, "was not written", "export", "/app", file)
    succeeds(lab, "import", "--delete", file, "/back")
    lab.cli("get", "/back/a").ok("x\n")
    assert '"end"' not in lab.cli("export", "/app").out


def test_a_mass_deletion_needs_consent_and_a_dry_run_lists_it(lab):
    extra = [f"/app/{number:02}" for number in range(12)]
    plant(lab, "/app", *extra)
    file = Path(lab.directory, "few.json")
    file.write_text('{"path":"/app","text":"y"}{"path":"/app/new"}')
    refused(lab, "--allow-deletes 12", "import", "-f", "--delete", str(file))
    dry = succeeds(lab, "import", "-f", "--delete", "--dry-run", str(file))
    assert dry.out.splitlines() == ["update /app", "create /app/new", *(f"delete {path}" for path in extra)]
    assert "needs --allow-deletes 12" in dry.err
    assert succeeds(lab, "rm", "-r", "--dry-run", "/app").out.splitlines() == [f"delete {path}" for path in ("/app", *extra)]
    assert listed(lab, "/app") == ["/app", *extra]
    succeeds(lab, "import", "-f", "--delete", "--allow-deletes", "12", str(file))
    assert listed(lab, "/app") == ["/app", "/app/new"]


def test_a_directory_survives_git(lab):
    work, clone = Path(lab.directory, "work"), Path(lab.directory, "clone")

    def git(*words):
        subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *words], check=True, capture_output=True)

    succeeds(lab, stdin="create /app\ncreate /app/null\ncreate /app/.git x\ncreate /app/.gitignore *\ncreate /app/old x\n")
    git("init", work)
    succeeds(lab, "export", "/app", str(work))
    succeeds(lab, "delete", "/app/old")
    (work / ".gitattributes").write_text("* -text\n")
    (work / "NOTES.md").write_text("uncommitted")
    (work / "null/.gitkeep").touch()
    refused(lab, "no node for these files: NOTES.md, old.", "export", "/app", str(work))
    assert (work / "NOTES.md").exists()
    succeeds(lab, "export", "--delete", "/app", str(work))
    succeeds(lab, "export", "/app", str(work))
    assert (work / "null/.gitkeep").exists()
    git("-C", work, "add", "--all")
    git("-C", work, "commit", "--message", "export")
    git("clone", work, clone)
    succeeds(lab, "import", "--delete", str(clone), "/back")
    assert listed(lab, "/back") == ["/back", "/back/.git", "/back/.gitignore", "/back/null"]
    assert (clone / ".gitattributes").exists()
    lab.cli("diff", "/app", "/back").ok()
    (clone / "link").symlink_to(work / "@format")
    refused(lab, "link: not a regular file", "import", str(clone), "/back")
    refused(lab, "name an empty or a new one", "export", "/app", lab.directory)
    assert (work / ".git").is_dir()


def test_a_copy_that_cannot_be_exact_writes_nothing(lab):
    plant(lab, "/app", "/app/a")
    for node, message in [
        ({"path": "/app/a", "text": "other"}, "with different data"),
        ({"path": "/app/a", "ttl_ms": 1000} if KIND == "z" else {"path": "/app/a", "text": ""}, "Node already exists"),
        ({"path": "/app/z", "text": "x" * 2_000_000}, "jute.maxbuffer"),
        ({"path": "/app/z", "acl": ["unknown:a:r"]}, "rejects its ACL"),
        ({"path": "/app/z", "acl": ["ip:192.0.2.1:cdrwa"], "next_sequence": 1}, "would deny you"),
    ]:
        refused(lab, message, "import", "-", stdin='{"path":"/app"}{"path":"/app/new"}' + json.dumps(node))
        assert listed(lab, "/app") == ["/app", "/app/a"]


def test_a_tree_that_admits_no_new_children_moves_if_it_can_be_deleted(lab):
    for root, permissions in ("/movable", "rda"), ("/fixed", "ra"):
        plant(lab, root, f"{root}/a")
        succeeds(lab, "setAcl", root, f"world:anyone:{permissions}")
    succeeds(lab, "mv", "-r", "/movable", "/moved")
    refused(lab, "Insufficient permission", "mv", "-r", "/fixed", "/other")
    assert listed(lab, "/") == ["/", "/fixed", "/fixed/a", "/moved", "/moved/a"]


def test_find_deletes_matches_without_their_other_children(lab):
    plant(lab, "/app", "/app/tmp-a", "/app/tmp-a/tmp-b", "/app/tmp-c", "/app/tmp-c/keep", "/app/other")
    refused(lab, "2 nodes deleted\n1 node not deleted", "find", "/app", "-name", "tmp-*", "-delete", "-rate", "50")
    assert listed(lab, "/app") == ["/app", "/app/other", "/app/tmp-c", "/app/tmp-c/keep"]
    refused(lab, "at least 1", "find", "/app", "-delete", "-rate", "0")


@zooid_only
def test_no_copy_touches_the_system_subtrees(server, folder):
    top = Lab(server, folder)
    plant(top, "/app", "/app/zooid")
    succeeds(top, stdin="create /zooid\ncreate /zooid/id own\n")
    whole = succeeds(top, "export", "/").out
    assert [json.loads(line).get("path") for line in whole.splitlines()] == ["/", "/app", "/app/zooid", None]
    succeeds(top, "import", "--delete", "-", stdin=whole)
    assert "2 nodes skipped" in succeeds(top, "import", "-f", "-", stdin='{"path":"/"}{"path":"/zooid"}{"path":"/zooid/id","text":"other"}').err
    for words in (["cp", "-f", "/app", "/zooid/id"], ["mv", "-r", "/zooid", "/moved"], ["cp", "-r", "-f", "/app", "/zookeeper/x"]):
        refused(top, "the server's own state", *words)
    top.cli("get", "/zooid/id").ok("own\n")


@zooid_only
def test_cp_and_mv_keep_a_subtree_protected(server, folder):
    top = Lab(server, folder)

    def protect(path):
        subprocess.run([top.words()[0], "subtree-acl", "set", path, "ip:127.0.0.1:cdrwa", "--data-dir", server.data], check=True, capture_output=True)

    plant(top, "/app", "/app/a")
    protect("/app")
    succeeds(top, "mv", "/app/a", "/app/b")
    refused(top, "anyone could read the copy", "cp", "-r", "-f", "/app", "/open")
    refused(top, "anyone could read the copy", "mv", "/app/b", "/open")
    refused(top, "would stay behind", "mv", "-r", "/app", "/open")
    refused(top, "only an administrator", "import", "-", "/open", stdin=succeeds(top, "export", "/app").out)
    plant(top, "/app/c", "/app/c/d")
    succeeds(top, "export", "/app", f"{folder}/tree/")
    refused(top, "only an administrator", "import", f"{folder}/tree/c", "/open")
    succeeds(top, "cp", "-r", "--accept-target-access", "/app", "/open")
    protect("/moved")
    succeeds(top, "mv", "-r", "/app", "/moved")


@zooid_only
def test_an_import_locks_no_client_out_of_other_nodes(server, folder):
    top = Lab(server, folder)
    plant(top, "/shared", "/shared/other")
    file = Path(folder, "private.json")
    file.write_text('{"path":"/shared","subtree_acl":["ip:192.0.2.1:r"]}{"path":"/shared/secret"}')
    token = f"{folder}/ops.token"
    subprocess.run([top.words()[0], "admin", "add", "ops", "--output", token, "--data-dir", server.data], check=True, capture_output=True)
    refused(top, "would also apply to /shared/other", "--admin-file", token, "import", str(file))
    assert listed(top, "/shared") == ["/shared", "/shared/other"]
    succeeds(top, "--admin-file", token, "import", "--delete", str(file))
    refused(top, "Insufficient permission", "get", "/shared/secret")
