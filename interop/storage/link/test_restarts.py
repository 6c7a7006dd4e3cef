"""What a link has promised about conflicts and counters holds after a restart and a promotion."""

from harness import wire

from .linked import zooid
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


def test_a_promotion_takes_no_telephone_number_for_a_sequence_number(folder):
    pair = Pair(folder)
    pair.carry("0412345678")
    pair.link.stop()
    # The link was killed after it had copied a sequential child, and before it raised the counter.
    pair.there.create("/copy/job-0000000007")
    ends = pair.link.ends()
    promoted = zooid("link", "promote", "--name", "one", "--force", *ends[ends.index("--to"):])
    assert promoted.returncode == 0, promoted.stderr
    assert pair.there.create("/copy/job-", flags=wire.SEQUENTIAL) == "/copy/job-0000000008"
    pair.end()
