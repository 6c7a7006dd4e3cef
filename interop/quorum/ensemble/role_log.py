"""Parses and verifies the log lines about role changes, elections and syncs."""

import os
import re

from harness.expect import eventually, require, same

RUN, LOOKING, ELECTED, CONNECTING, SYNCED, BROKEN, FOLLOWING, WAITING, LEADING, SENT, NAMED = range(11)

ZXID = r"0x[0-9a-f]+"
RANGE = r"from=(?P<from>(?:%s|0xf+)) (?:back_to=(?P<back>%s) )?to=(?P<to>%s) " % (ZXID, ZXID, ZXID)

LINES = [
    (RUN, r"starting Zooid mode=ensemble "),
    (LOOKING, r"LOOKING: .{5,} sid=\d+ zxid=%s epoch=-?\d+$" % ZXID),
    # Who is for it, and why nothing else was waited for.
    (ELECTED, r"elected server (?P<leader>\d+): votes from servers \{[\d, ]*\}; .{10,} sid=\d+ leader=(?P=leader) zxid=%s"
              r" epoch=-?\d+ round=-?\d+ ms=\d+$" % ZXID),
    (NAMED, r"server \d+ (?:leads|takes over as leader) without an election: .{5,} sid=\d+ leader=\d+$"),
    (CONNECTING, r"(?:FOLLOWING|OBSERVING) server \d+: connecting sid="),
    (FOLLOWING, r"(?:FOLLOWING|OBSERVING) server \d+: up to date, (?:clients are served|shutting down once the leader has a quorum) sid=\d+ leader=\d+ epoch=\d+ zxid=%s$" % ZXID),
    (WAITING, r"LEADING: waiting for a quorum of followers sid="),
    (LEADING, r"LEADING: established, a quorum of followers is synchronised sid=\d+ epoch=\d+"),
    (SYNCED, r"(?P<kind>DIFF|TRUNC|SNAP) from server (?P<leader>\d+) sid=\d+ %sbytes=(?P<bytes>\d+) ms=\d+$" % RANGE),
    (BROKEN, r"(?:DIFF|TRUNC|SNAP) interrupted, from server "),
    (SENT, r"(?P<kind>DIFF|TRUNC|SNAP) to server (?P<learner>\d+) learner=(?P=learner) observer=(?:true|false) "
           r"peer=127\.0\.0\.1:\d+ \(\w+ port\) %sentries=(?P<entries>\d+) bytes=(?P<bytes>\d+) ms=\d+$" % RANGE),
]
LINES = [(kind, re.compile(r"^\S+ +(?:INFO|WARN) " + text)) for kind, text in LINES]

# A line like these that is not one of them is a line too many, or says too little.
ALIKE = re.compile(r"^\S+ +\w+ (?:LOOKING|LEADING|FOLLOWING|OBSERVING|elected|leading|following|observing|looking|"
                   r"(?:DIFF|TRUNC|SNAP) (?:from|to) )", re.I)

AFTER = {
    RUN: {LOOKING}, LOOKING: {ELECTED}, ELECTED: {CONNECTING, WAITING}, NAMED: {CONNECTING, WAITING},
    # A leader that stops may turn to another one on the way.
    CONNECTING: {SYNCED, BROKEN, LOOKING, NAMED}, SYNCED: {FOLLOWING, LOOKING, NAMED}, BROKEN: {LOOKING, NAMED},
    FOLLOWING: {LOOKING, NAMED}, WAITING: {LEADING, LOOKING}, LEADING: {LOOKING, NAMED},
}
"""What may come after what: so there is one line for each change, and none is missing."""

ELECTION_RESTART = re.compile("the other members have reported their data|this member must recover its data")
"""The only reasons for which an election begins again before it has a result. It still counts as one."""


def told(member, since=0):
    """(kind, match) of each line that is about roles, elections and syncs."""
    for text in member.log(since).splitlines():
        found = [(kind, match) for kind, line in LINES if (match := line.match(text))]
        require(found or not ALIKE.match(text), "what %r says there: %s" % (member, text))
        yield from found


def syncs(member, kind, since):
    return [match for line, match in told(member, since) if line == kind]


def both_tell(leader, learner, sizes, kind):
    """Both sides tell the same of the first sync since `sizes`."""
    eventually(lambda: syncs(learner, SYNCED, sizes[learner]) and syncs(leader, SENT, sizes[leader]),
               lambda: "%s of %r by %r is in the log of both" % (kind, learner, leader))
    got = syncs(learner, SYNCED, sizes[learner])[0]
    sent = [one for one in syncs(leader, SENT, sizes[leader]) if one["learner"] == str(learner.sid)][0]
    same((got["kind"], got["leader"]), (kind, str(leader.sid)), "what %r tells" % learner)
    for what in ("kind", "back", "to", "bytes"):
        same(got[what], sent[what], "%s of a %s to %r, on both sides" % (what, kind, learner))
    if kind != "SNAP":
        same(got["from"], sent["from"], "where a %s to %r begins, on both sides" % (kind, learner))
    return sent


def sizes_of(ensemble):
    return {member: member.log_size() if os.path.exists(member.log_file) else 0 for member in ensemble.members}


def verify_role_changes(ensemble):
    """Every member's log must show a valid sequence of roles. Returns the kinds of sync that occurred."""
    ensemble.wait_ready()
    seen = set()
    for member in ensemble.members:
        # A member can serve before its line is written.
        eventually(lambda: [kind for kind, _ in told(member) if kind != SENT][-1] in (LEADING, FOLLOWING), member.log_tail)
        before, looked = None, 0
        for kind, match in told(member):
            if kind == SENT:
                seen.add((SENT, match["kind"]))
                continue
            if before == kind == LOOKING and ELECTION_RESTART.search(match.string):
                continue
            require(kind == RUN or kind in AFTER[before], lambda: "on %r behind %r: %s" % (member, before, match.string))
            before, looked = kind, (0 if kind == RUN else looked + (kind in (LOOKING, NAMED)))
            seen.add((kind, match["kind"]) if kind == SYNCED else kind)
        # The server counts for itself.
        same(member.monitor()["zk_looking_count"], str(looked), "elections that %r tells of" % member)
        require(before == (LEADING if member.mode() == "leader" else FOLLOWING), "%r is a %s" % (member, member.mode()))
    expected = {LOOKING, ELECTED, CONNECTING, FOLLOWING, WAITING, LEADING}
    require(expected <= seen, "none of %s" % (expected - {one for one in seen if isinstance(one, int)}))
    return ", ".join(sorted({one[1] for one in seen if isinstance(one, tuple)}))
