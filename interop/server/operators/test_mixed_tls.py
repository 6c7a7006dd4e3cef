"""`--config` while a TLS port is added to one member after another."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from harness import network
from harness.ensemble import Ensemble
from harness.expect import eventually, require
from harness.plugin import zooid_only
from harness.server import ZOOID

from .test_limits import says, succeeds, zooid

pytestmark = pytest.mark.namespaces

TLS_PORT = 2281


def three_hosts(folder, without_tls=None, names=None, is_unified=False, settings=None):
    network.command("ip", "link", "set", "lo", "up")
    hosts = [network.address(sid) for sid in (1, 2, 3)]
    names = names or hosts
    succeeds("tls", "init", "--dir", f"{folder}/tls", "--member", *names, "--client", "ann")

    def setup(member):
        member.host = member.peer_host = hosts[member.sid - 1]
        member.port = 2181
        member.settings |= settings or {}
        network.command("ip", "address", "replace", f"{member.host}/32", "dev", "lo")
        if member.sid != without_tls:
            separate = {"secureClientPort": TLS_PORT, "secureClientPortAddress": member.host}
            member.settings |= {"client.portUnification": "true"} if is_unified else separate
            member.settings |= {
                "ssl.keyStore.location": f"{folder}/tls/{names[member.sid - 1]}.pem",
                "ssl.trustStore.location": f"{folder}/tls/ca.pem",
                "ssl.clientAuth": "none",
            }

    return Ensemble("zzz", folder, setup=setup)


@zooid_only
def test_members_whose_certificates_fail_verification_are_not_reached_in_plaintext(folder):
    with three_hosts(folder, names=["zk1", "zk2", "zk3"]) as ensemble:
        output = succeeds("admin", "list", "--config", ensemble.members[0].config)
        for other in ensemble.members[1:]:
            says(output, f"skipped server.{other.sid} ({other.host}:{TLS_PORT})")
        says(output, "--tls-ca")


@zooid_only
def test_a_unified_port_is_reached_over_tls(folder):
    with three_hosts(folder, without_tls=2, is_unified=True) as ensemble:
        local, plain, _ = ensemble.members
        output = succeeds("admin", "list", "--config", local.config)
        says(output, f"skipped server.2 ({plain.host}:2181)")
        require("server.3" not in output, output)


@zooid_only
def test_a_member_that_refuses_tls_is_not_retried_in_plaintext(folder):
    with three_hosts(folder, without_tls=2) as ensemble:
        local, plain, _ = ensemble.members
        says(succeeds("admin", "list", "--config", local.config), f"skipped server.2 ({plain.host}:{TLS_PORT})")
        output = succeeds("admin", "list", "--config", plain.config)
        require("skipped" not in output, output)


@zooid_only
def test_top_sends_its_credential_to_other_hosts_only_over_tls(folder):
    needs_login = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
    with three_hosts(folder, settings=needs_login) as ensemble:
        local, *others = ensemble.members
        top = json.loads(succeeds("top", "--once", "--json", "--interval", "100ms", "--config", local.config))
        addresses = {member["id"]: member["address"] for member in top["members"] if not member.get("error")}
        assert addresses == {1: f"{local.host}:2181"} | {it.sid: f"{it.host}:{TLS_PORT}" for it in others}


@zooid_only
def test_a_given_credential_reaches_the_members_only_over_tls(folder):
    with three_hosts(folder) as ensemble:
        config = ["--config", ensemble.members[0].config]
        succeeds("admin", "add", "ann", "--output", f"{folder}/ann.token", *config)
        Path(folder, "auth").write_text("digest:ann:secret\n")
        for credential in (["--admin-file", f"{folder}/ann.token"], ["--auth-file", f"{folder}/auth"]):
            status = json.loads(zooid("status", "--json", *credential, *config).stdout)
            addresses = [member["address"] for member in status["members"] if member["presence"] == "up"]
            assert addresses == [f"{member.host}:{TLS_PORT}" for member in ensemble.members]


@zooid_only
@pytest.mark.parametrize("ports", ["secureClientPort=2281", "client.portUnification=true"])
def test_the_file_of_a_standalone_server_on_another_host_sends_no_credential_in_plaintext(folder, ports):
    network.command("ip", "link", "set", "lo", "up")
    host = "".join(f"{key}={network.address(9)}\n" for key in ("clientPortAddress", "secureClientPortAddress"))
    Path(folder, "zoo.cfg").write_text(f"dataDir={folder}/data\nclientPort=2181\n{ports}\n{host}")
    Path(folder, "auth").write_text("digest:ann:secret\n")
    done = zooid("status", "--auth-file", f"{folder}/auth", "--config", f"{folder}/zoo.cfg")
    says(done.stderr, "your credential is not sent in plaintext")


@zooid_only
def test_tls_options_reach_a_member_with_only_a_tls_port(folder):
    host = network.address(1)
    network.command("ip", "link", "set", "lo", "up")
    network.command("ip", "address", "replace", f"{host}/32", "dev", "lo")
    options = {"cwd": folder, "env": {"HOME": folder, "PATH": os.environ["PATH"]}, "text": True}
    directories = ["--config-dir", f"{folder}/ensemble/{host}/conf", "--data-dir", f"{folder}/ensemble/{host}/data"]
    subprocess.run([ZOOID, "init", host, "--tls", *directories], check=True, capture_output=True, **options)
    config = ["--config", f"ensemble/{host}/conf/zoo.cfg"]

    def list_administrators(*tls):
        return subprocess.run([ZOOID, "admin", "list", *config, *tls], check=False, capture_output=True, **options)

    with subprocess.Popen([ZOOID, "serve", *config], stderr=subprocess.DEVNULL, **options) as server:
        try:
            eventually(lambda: list_administrators().returncode == 0, "the member serves")
            done = list_administrators("--tls-ca", "ensemble/tls/ca.pem", "--cert", "ensemble/tls/admin.pem")
            require(done.returncode == 0, done.stderr)
        finally:
            server.terminate()
