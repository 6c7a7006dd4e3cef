"""`recover` and `restore -c` say what they saw, where a proxy accepts the connections for stopped members."""

import contextlib
import re
import shlex
import socket

from harness.ensemble import Ensemble

from .test_continuity import Backup, write, zooid

SEEN = "accepts connections, but no member answered"


def refusal(*words):
    done = zooid(*words)
    said = " ".join((done.stdout + done.stderr).split())
    assert done.returncode == 1 and SEEN in said and not re.search(r"server\.\d:? runs|are running", said), said
    return said


def test_the_advice_behind_a_proxy_works(folder):
    backup = Backup(folder)
    with Ensemble("zzz", f"{folder}/members", backup.settings) as ensemble, contextlib.ExitStack() as proxies:
        one, two, _ = ensemble.members
        backup.begin(*ensemble.members)
        backup.reaches(write(one, "/kept"))
        ensemble.end()
        for member in ensemble.members:
            proxies.enter_context(socket.create_server((member.host, member.election_port)))

        two.wipe()
        restore = ("restore", "--backup", backup.place)
        [advised] = re.findall(r"pass `(.*)` instead of --config", refusal(*restore, "-c", two.config))
        assert zooid(*restore, *shlex.split(advised)).returncode == 0

        recover = ("recover", "-c", one.config, "--lost", "2,3", "--alone", "--yes")
        assert refusal(*recover).count("add --despite-running") == 3
        assert zooid(*recover, "--despite-running").returncode == 0
        proxies.close()
        assert one.start_as_configured().wait_ready().read("/kept") is not None
