"""`--may-stop`, `/stopz` and the members view agree while the `server.N` lines are being edited."""

from harness.ensemble import Ensemble
from harness.expect import same
from harness.plugin import zooid_only

from .test_split_brain import DEFAULT_WHITELIST, run, until


def answers(member):
    """Whether the command, the probe and the view each let this member stop."""
    view = member.request("GET", "/v1/members").json
    return (
        run("status", [member], "--may-stop", member.connect_string)[0] == 0,
        member.request("GET", "/stopz").status == 200,
        next(one["may_stop"] for one in view["members"] if one["id"] == member.sid),
    )


@zooid_only
def test_growth_from_three_to_five(folder):
    ensemble = Ensemble("zzzzz", folder, DEFAULT_WHITELIST | {"clientPort": None, "clientPortAddress": None}, admin=True)
    first, second, third, *added = ensemble.members
    old = [first, second, third]
    for member in ensemble.members:
        member.client_port_in_line = True
    try:
        for member in reversed(old):
            member.start(old)
        until(lambda: run("status", [first])[1], lambda status: status["survives_one_loss"])
        same(first.zxid() & 0xFFFFFFFF, 0, "transactions that status has caused")

        for member in added:
            member.start(ensemble.members).wait_ready()
        first.stop()
        first.start(ensemble.members).wait_ready()
        # Member 2 finds the new members only through member 1.
        until(lambda: answers(second), all)
        second.stop()
        status = until(lambda: run("status", [third])[1], lambda status: "4 of 5 voters up" in status["summary"])
        assert "[1, 2, 3, 4, 5] on server.1, server.4, server.5; [1, 2, 3] on server.3" in str(status["warnings"])
        until(lambda: answers(first), lambda found: not any(found))
        until(lambda: first.request("GET", "/stopz").text, lambda text: "own membership" in text)

        second.start(ensemble.members).wait_ready()
        until(lambda: answers(third), all)
        third.stop()
        third.start(ensemble.members).wait_ready()
        until(lambda: run("status", [first])[1], lambda status: status["survives_one_loss"] and "disagree" not in str(status))
    finally:
        ensemble.end()
