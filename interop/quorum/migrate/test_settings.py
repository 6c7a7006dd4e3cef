"""`zooid migrate` compares Zooid's configuration with the settings that the Java servers run with."""

import base64
import contextlib
import hashlib
import os
import shlex
import subprocess
import sys
import time
from pathlib import Path

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import zooid_only
from harness.server import ZOOID, Server

from .members import MemberControl, ScriptedEnsemble, migrate

LOGIN = "super:hunter2"
DIGEST = base64.b64encode(hashlib.sha1(LOGIN.encode()).digest()).decode()
MAX_BUFFER = "-Djute.maxbuffer=10485760"
OPTIONS = [MAX_BUFFER, "-Dzookeeper.enforceQuota=true", f"-Dzookeeper.DigestAuthenticationProvider.superDigest=super:{DIGEST}",
           "-Dzookeeper.enforce.auth.enabled=true", "-Dzookeeper.enforce.auth.schemes=digest"]
KEYS = [option.removeprefix("-D").removeprefix("zookeeper.").partition("=")[0] for option in OPTIONS]
LARGE = b"x" * 3_000_000


def texts(plan, level, address=""):
    return [one["text"] for one in plan["findings"] if one["level"] == level and address in one["about"]]


def append_printed_lines(report, member):
    """Follows the instructions in the text of a plan."""
    for heading, *lines in (section.splitlines() for section in report.split("\n\n")):
        if heading.startswith("Append to ") and member.address in heading:
            with open(os.path.join(member.folder, heading.split()[2]), "a") as file:
                for line in lines:
                    if line.startswith("  "):
                        print(line.replace("# ", "").replace("<value>", f"super:{DIGEST}"), file=file)


@pytest.mark.java
@zooid_only
def test_printed_lines_keep_the_options_of_java(folder):
    with contextlib.closing(ScriptedEnsemble(folder, 3, named=True)) as ensemble, MemberControl(ensemble) as control:
        first, second, third = ensemble.members
        first.server.admin = True
        first.configure(ensemble.lines)
        first.server.flags = second.server.flags = OPTIONS
        Path(folder, "options").write_text("\n".join(OPTIONS[1:]))
        third.server.flags, third.server.environment = [f"@{folder}/options"], {"JAVA_TOOL_OPTIONS": MAX_BUFFER}
        ensemble.begin(["java"] * 3, [second, third])
        third.server.environment = {}
        # A file that seems newer than its server is ignored, which leaves the AdminServer, as on another host.
        os.utime(first.config, (time.time() + 60,) * 2)
        words = (ensemble.addresses, "--config", first.config, "--auth", f"digest:{LOGIN}")
        request = f"{shlex.quote(sys.executable)} -m harness.control {control.port}"
        follow = ("follow", *words, "--yes", "--stop-command", request + " stop_member {id}",
                  "--start-command", request + " start_member {id} {to}")

        report, as_json, refused = (migrate(folder, *command) for command in (("plan", *words), ("plan", *words, "--json"), follow))
        for ran in (report, as_json, refused):
            assert ran.code == 1 and DIGEST not in ran.out + ran.err, ran
        for member, source in zip(ensemble.members, ("AdminServer", "process", "process")):
            assert f"read the running settings from the {source}" in texts(as_json.json(), "ok", member.address)
            assert sorted(text.split()[0] for text in texts(as_json.json(), "blocker", member.address)) == sorted(KEYS)
        assert migrate(folder, "plan", *words, "--accept-setting", ",".join(KEYS)).code == 0

        # The operator forgets the second host, so the migration stops after that member.
        for member in (first, third):
            append_printed_lines(report.out, member)
        ran = migrate(folder, "plan", *words)
        assert "\nSafe." in ran.out and "Append" not in ran.out, ran.out
        standalone = Path(first.config).with_name("standalone.cfg")
        standalone.write_text("".join(line for line in Path(first.config).read_text().splitlines(True) if not line.startswith("server."))
                              + f"clientPort={first.server.port}\n")
        ran = migrate(folder, "plan", ensemble.addresses, "--config", str(standalone), *words[3:])
        assert ran.code == 1 and "--accept-setting server" in " ".join(ran.out.split()), ran
        events = Path(folder, "follow.out")
        with events.open("w") as out, subprocess.Popen([ZOOID, "migrate", *follow, "--first", "2", "--json"], stdout=out) as process:
            try:
                eventually(lambda: "jute.maxbuffer" in events.read_text(), events.read_text)
            finally:
                process.kill()
        ran = migrate(folder, "check", *words)
        assert ran.code == 1 and MAX_BUFFER in ran.out, ran
        append_printed_lines(report.out, second)
        second.stop()
        second.start("zooid")
        ensemble.await_roles(ensemble.members)

        client = third.session()
        client.auth("digest", LOGIN)
        client.create("/large", LARGE, acl=[(31, "digest", "somebody:else")])
        client.close()
        ran = migrate(folder, *follow)
        assert ran.code == 0, ran
        for member in ensemble.members:
            assert member.kind() == "zooid"
            client = member.session()
            client.auth("digest", LOGIN)
            assert len(client.get("/large")) == len(LARGE)
            client.close()
            with pytest.raises((wire.Refused, wire.Gone)):
                member.session().create("/anonymous")


@pytest.mark.java
def test_unread_settings_are_a_risk(folder):
    options = Path(folder, "options")
    options.write_text(MAX_BUFFER + " -Dzookeeper.ssl.vendor.trustStore.location=/ca.pem")
    with Server(folder, "j", flags=[f"@{options}"]) as server:
        def plan(*words):
            return migrate(folder, "plan", server.connect_string, "--admin-port", "0", "--json", *words).json()

        def has(found, level, text):
            return any(text in one for one in texts(found, level))

        found = plan("--config", server.config)
        assert has(found, "blocker", "ssl.vendor.trustStore.location") and not found["settings"]["unread"], found
        found = plan()
        assert found["safe"] and has(found, "risk", "jute.maxbuffer is 10485760"), found
        os.utime(server.config, (time.time() + 60,) * 2)
        assert has(plan(), "risk", "has changed since it started")
        options.unlink()
        found = plan("--config", server.config)
        assert has(found, "risk", "cannot read the running settings") and found["settings"]["unread"] == [server.connect_string], found


@zooid_only
def test_member_with_a_small_buffer_is_reported(folder):
    ensemble = Ensemble("zzz", folder)
    small, *others = ensemble.members
    for member in others:
        member.properties = [MAX_BUFFER]

    def doctor():
        command = [ZOOID, "doctor", ensemble.connect_string, "--admin-port", "0", "--json"]
        return subprocess.run(command, capture_output=True, text=True).stdout

    with ensemble:
        eventually(lambda: f"restart it with {MAX_BUFFER}" in doctor(), doctor)
        small.stop()
        ensemble.leader().client().create("/large", LARGE)
        since = small.log_size()
        ensemble.start(small)
        eventually(lambda: small.log(since).partition("cannot follow the leader")[2].count("LOOKING") > 1, small.log_tail)
        [error] = [line for line in small.log(since).splitlines() if "cannot follow the leader" in line]
        assert "ERROR" in error and "jute.maxbuffer" in error
        small.stop()
        small.properties = [MAX_BUFFER]
        ensemble.start(small)
        ensemble.wait_ready()
        assert len(small.read("/large")) == len(LARGE)
        assert "jute.maxbuffer" not in doctor()


@pytest.mark.java
def test_watches_are_compared_with_the_limits(folder):
    with Server(folder, kind="j") as java:
        client = java.client()
        for number in range(30):
            client.exists(f"/{number}", watch=True)
        for limit, is_exceeded in (29, True), (30, False):
            config = Path(folder, "zooid.cfg")
            config.write_text(f"{Path(java.config).read_text()}\nwatches.session={limit}\n")
            plan = migrate(folder, "plan", java.connect_string, "--config", str(config), "--json").json()
            risks = texts(plan, "risk", "limits")
            assert any("watches.session (29)" in text and "30 watches" in text for text in risks) == is_exceeded, plan
