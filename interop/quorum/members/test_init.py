"""The files of `zooid init`, and the input that it refuses."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.server import ZOOID


@pytest.fixture
def zooid(folder):
    def run(*words, code=0):
        env = {"HOME": folder, "PATH": os.environ["PATH"]}
        done = subprocess.run([ZOOID, *words], cwd=folder, env=env, umask=0, capture_output=True, text=True)
        assert done.returncode == code, done
        return done.stdout + done.stderr

    return run


def contents(folder):
    return {path: path.is_file() and path.read_bytes() for path in Path(folder).rglob("*")}


def test_files_are_private_and_hosts_get_only_their_secrets(zooid, folder):
    output = zooid("init", "zk1,192.0.2.1", "zk2", "2001:db8::3", "--tls", "--quorum-sasl", "--name", "prod")
    assert "zk1:2281,zk2:2281,[2001:db8::3]:2281" in output
    assert [path for path in contents(folder) if path.stat().st_mode & 0o077] == []
    root = Path(folder, "prod")
    copied = b"".join(filter(None, contents(root / "zk2").values())) + output.encode()
    for name in ["admin.token", "tls/ca.key", "tls/admin.pem", "tls/zk1.pem", "tls/zk2.pem"]:
        assert ((root / name).read_bytes().strip() in copied) == (name == "tls/zk2.pem"), name
    assert (root / "2001:db8::3/data/myid").read_text() == "3\n"
    assert "no current context" in zooid("context", "current", code=1)


@pytest.mark.parametrize("options", [[], ["--tls", "--quorum-sasl"]], ids=["plain", "secure"])
def test_printed_commands_install_a_valid_configuration(zooid, folder, options):
    output = zooid("init", "127.0.0.1", "--config-dir", f"{folder}/etc", "--data-dir", f"{folder}/var", *options)
    script = "\n".join(line for line in output.splitlines() if " cp " in line)
    subprocess.run(["sh", "-ec", script], cwd=f"{folder}/ensemble/127.0.0.1", check=True)
    zooid("check-config", "etc/zoo.cfg")
    assert "\ndb.autocreate=false\n" in Path(folder, "etc/zoo.cfg").read_text()
    # Curator would replace its connect string by a client address in this line.
    assert "\nserver.1=127.0.0.1:2888:3888\n" in Path(folder, "etc/zoo.cfg").read_text()
    assert Path(folder, "var/initialize").exists()


@pytest.mark.parametrize("options", [[], ["--behind-nat"]], ids=["direct", "behind_nat"])
def test_only_members_behind_nat_listen_on_all_addresses(zooid, folder, options):
    zooid("init", "zk1", "zk2", "zk3", *options)
    assert ("\nquorumListenOnAllIPs=true\n" in Path(folder, "ensemble/zk2/conf/zoo.cfg").read_text()) == bool(options)


def test_a_failure_changes_nothing(zooid, folder):
    assert "prefer an odd number" in zooid("init", "zk1", "zk2", "--name", "prod")
    before = contents(folder)
    for words, message in [
        (["zk1", "--dir", "prod"], "prod already exists"),
        (["zk1", "--name", "prod", "--dir", "new"], 'context "prod" already exists'),
        (["zk1", "--name", "a b"], "a name starts with"),
        (["zk1,zk2,zk3"], "separate hosts with spaces"),
        (["zk1", "ZK1."], "a host of its own"),
        (["127.0.0.1", "127.0.0.2"], "zooid dev"),
        (["zk1:2181"], "without port"),
        (["../zk1"], "without port"),
        ([".."], "not a host name"),
        (["0.0.0.0"], "wildcard"),
        (["tls", "--tls"], "reserved"),
        (["zk1", "--data-dir", "data"], "absolute path"),
        (["zk1", "--config-dir", "/etc/a b"], "without spaces"),
    ]:
        assert message in zooid("init", *words, code=1)
        assert contents(folder) == before, words
