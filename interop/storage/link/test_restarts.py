"""What a link has promised about conflicts and counters holds after a restart and a promotion."""

import json
import re

import pytest

from harness import wire
from harness.expect import eventually

from .linked import superuser, zooid
from .pair import Pair


def test_a_restarted_link_keeps_what_other_clients_have_written(folder):
    pair = Pair(folder)
    names = ("kept", "unnoticed", "while-stopped", "deleted", "untouched", "after-restart", "unseen", "unseen-deleted")
    for name in names:
        pair.carry(name)
    for name in ("kept", "unnoticed", "unseen", "unseen-deleted"):
        pair.there.set(f"/copy/{name}", b"local")
    pair.here.set("/app/kept", b"1")
    pair.carry("past-the-conflict")
    pair.link.stop()
    assert pair.there.get("/zooid/links/one/kept") == b'{"format":1,"paths":"a7fMtDecz9A="}'
    for name in ("while-stopped", "deleted"):
        pair.there.set(f"/copy/{name}", b"local")
    for name in ("kept", "while-stopped", "untouched", "unseen", "unseen"):
        pair.here.set(f"/app/{name}", b"2")
    for name in ("deleted", "unseen-deleted"):
        pair.here.delete(f"/app/{name}")
    pair.link.start()
    pair.carry("restarted")
    pair.there.set("/copy/after-restart", b"local")
    for name in ("unnoticed", "after-restart"):
        pair.here.set(f"/app/{name}", b"3")
    pair.carry("end")
    assert {name: pair.there.get(f"/copy/{name}") for name in names} == dict.fromkeys(names, b"local") | {"untouched": b"2"}
    pair.end()


@pytest.mark.parametrize("foreign", [None, "data", "acl"])
def test_without_the_past_of_the_source_a_link_overwrites_only_its_own_writes(folder, foreign):
    pair = Pair(folder)
    first, last = ([(31, "world", "anyone"), (1, "ip", f"10.0.0.{n}")] for n in (1, 2))
    for name in ("both", "gone", "gone-later", "kept"):
        pair.carry(name)
        pair.here.set(f"/app/{name}", b"1")
        pair.here.call(wire.SET_ACL, wire.set_acl(f"/app/{name}", first))
    pair.carry("replicated")
    # Neither deletions, a known conflict nor a restart may pass for another client's write.
    pair.there.set("/copy/kept", b"local")
    pair.here.set("/app/kept", b"2")
    pair.here.delete("/app/gone")
    pair.carry("past-the-conflict")
    pair.link.stop()
    pair.here.delete("/app/gone-later")
    pair.link.start()
    pair.carry("restarted")
    if foreign == "data":
        pair.there.set("/copy/both", b"local")
    elif foreign == "acl":
        pair.there.call(wire.SET_ACL, wire.set_acl("/copy/both", wire.OPEN))
    pair.carry("unnoticed")
    pair.link.stop()

    if foreign:
        pair.there.set("/copy/replicated", b"local")

    member = pair.source.members[0]
    member.stop()
    member.settings["snapCount"] = "100"
    pair.restart_source()
    pair.here.call(wire.SET_ACL, wire.set_acl("/app/both", last))
    pair.here.delete("/app/restarted")
    for number in range(400):
        pair.here.set("/app/both", b"%d" % number)
    member.stop()
    member.purge()
    pair.restart_source()
    pair.there = superuser(pair.target)
    if foreign:
        for _ in range(2):
            said = pair.link.refusal("run", *pair.link.words)
            assert "--allow-deletes 2 " in said, said
            assert "another client has written to the target" in said and "/copy/both" in said, said
        assert pair.there.get("/copy/both") == (b"local" if foreign == "data" else b"1")
        pair.link.words += re.findall(r"--allow-deletes \d+", said)[0].split()
    pair.link.start()
    # The first node may arrive in the middle of the full sync.
    pair.carry("synced")
    pair.carry("end")
    assert [pair.there.get(f"/copy/{name}") for name in ("both", "kept")] == [b"399", b"local"]
    assert pair.there.get("/copy/replicated") == (b"local" if foreign else b"0") and not pair.there.exists("/copy/restarted")
    pair.end()


def test_a_link_keeps_an_acl_that_another_client_has_set(folder):
    pair = Pair(folder)
    foreign, own = ("running", "before-start", "both-stopped"), ("own-running", "own-stopped")
    first, last, local = ([(31, "world", "anyone"), (1, "ip", f"10.0.0.{n}")] for n in (1, 2, 3))
    for name in foreign + own:
        pair.carry(name)
        pair.here.call(wire.SET_ACL, wire.set_acl(f"/app/{name}", first))
    pair.carry("first")
    pair.there.call(wire.SET_ACL, wire.set_acl("/copy/running", local))
    for name in ("running", "own-running"):
        pair.here.call(wire.SET_ACL, wire.set_acl(f"/app/{name}", last))
    pair.carry("past-the-conflict")
    pair.link.stop()
    for name in ("before-start", "both-stopped"):
        pair.there.call(wire.SET_ACL, wire.set_acl(f"/copy/{name}", local))
    for name in ("both-stopped", "own-stopped"):
        pair.here.call(wire.SET_ACL, wire.set_acl(f"/app/{name}", last))
    pair.link.start()
    pair.carry("restarted")
    pair.here.call(wire.SET_ACL, wire.set_acl("/app/before-start", last))
    pair.carry("end")
    found = {name: pair.there.call(wire.GET_ACL, wire.buffer(f"/copy/{name}")).acl() for name in foreign + own}
    assert found == dict.fromkeys(foreign, local) | dict.fromkeys(own, last)
    pair.end()


def test_a_link_knows_its_own_acl_on_a_node_that_the_source_has_deleted_since(folder):
    pair = Pair(folder)
    pair.carry("gone")
    pair.here.call(wire.SET_ACL, wire.set_acl("/app/gone", [(31, "world", "anyone"), (1, "ip", "10.0.0.1")]))
    pair.carry("first")
    pair.link.stop()
    # The conflict makes the link read the other nodes of that multi.
    pair.there.create("/copy/taken", b"local")
    pair.here.call(wire.MULTI, wire.multi([(wire.CREATE, wire.create("/app/taken", b"")), (wire.SET, wire.set_data("/app/gone", b"1"))]))
    pair.here.call(wire.SET_ACL, wire.set_acl("/app/gone", wire.OPEN))
    pair.here.delete("/app/gone")
    pair.link.start()
    pair.carry("end")
    assert "gone" not in pair.there.call(wire.CHILDREN, wire.reading("/copy")).names()
    pair.end()


@pytest.mark.parametrize("successor", ["promote", "restart"])
def test_a_killed_link_leaves_its_counters_and_no_name_passes_for_one(folder, successor):
    pair = Pair(folder)
    pair.carry("0000054321")

    def is_pending():
        return "pendingCounters" in json.loads(pair.there.get("/zooid/links/one"))

    def is_killed_before_its_raise():
        """Returns False if the link's periodic raise came between the child and the kill."""
        for _ in range(3):
            pair.here.create("/app/lock-", flags=wire.SEQUENTIAL | wire.EPHEMERAL)
        job = pair.here.create("/app/job-", flags=wire.SEQUENTIAL)
        eventually(lambda: pair.there.exists(job.replace("/app", "/copy")), pair.link.log_tail)
        pair.link.kill()
        if is_pending():
            return True
        pair.link.start()
        return False

    assert any(is_killed_before_its_raise() for _ in range(5))
    if successor == "restart":
        pair.link.start()
        eventually(lambda: not is_pending(), pair.link.log_tail)
    else:
        ends = pair.link.ends()
        promoted = zooid("link", "promote", "--name", "one", "--force", *ends[ends.index("--to"):])
        assert promoted.returncode == 0, promoted.stderr
    assert pair.there.create("/copy/job-", flags=wire.SEQUENTIAL)[-10:] == pair.here.create("/app/job-", flags=wire.SEQUENTIAL)[-10:]
    pair.end()
