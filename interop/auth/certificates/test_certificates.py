"""Certificate renewal, CA replacement and rolling restarts, as a client that keeps writing sees them."""

import socket
import ssl

import pytest

from harness.expect import eventually
from harness.hosts.deployment import CONFIG
from harness.plugin import full

pytestmark = pytest.mark.namespaces

NAMES = ["zk1", "zk2", "zk3"]
EXCLUDED = "the changed TLS files would exclude this member"
PASSES = "now passes verification"
ELECTION_PORT, HTTP_PORT = 3888, 8080


def presents(host, file):
    """Whether the client, election and HTTP ports present the certificate in `file`."""
    text = file.read_text()
    expected = ssl.PEM_cert_to_DER_cert(text[text.index(ssl.PEM_HEADER):])
    context = host.deployment.tls()
    context.verify_mode = ssl.CERT_NONE

    def presented(port):
        with context.wrap_socket(socket.create_connection((host.ip, port))) as stream:
            return stream.getpeercert(binary_form=True)

    return presented(host.deployment.port) == presented(ELECTION_PORT) == presented(HTTP_PORT) == expected


def distribute(hosts, name, source, logged="previous ones peers=members"):
    """Installs `source` as `name` on each host, and waits until its server has read it. `{}` stands for the host."""
    offsets = {host: host.log_size() for host in hosts}
    for host in hosts:
        host.install(name, source.with_name(source.name.format(host.name)).read_text())
    eventually(lambda: all(logged in host.log(offsets[host]) for host in hosts), f"the servers log {logged!r}")


def restart(host):
    """Open connections keep their certificates, so only a restart shows that the members accept the new ones."""
    assert host.stop() == 0
    host.start()
    host.deployment.wait_ready()


def test_renew_certificates(deploy):
    d = deploy(secure=True)
    with d.task(commands=1):
        d.zooid("tls", "init", "--renew", "--dir", d.dir / "tls", "--member", *NAMES)
        distribute(d.running(), "member.pem", d.dir / "tls/{}.pem")
    assert all(presents(host, d.dir / f"tls/{host.name}.pem") for host in d.running())
    restart(d.leader())


@pytest.mark.full
def test_replace_the_ca(deploy):
    d = deploy(secure=True)
    tls, new = d.dir / "tls", d.dir / "tls.new"
    with d.task(commands=1):
        d.zooid("tls", "init", "--dir", new, "--member", *NAMES, "--client", "admin", "app")
        with open(tls / "ca.pem", "a") as both:
            both.write((new / "ca.pem").read_text())
        distribute(d.running(), "ca.pem", tls / "ca.pem")
        distribute(d.running(), "member.pem", new / "{}.pem")
        tls.rename(d.dir / "tls.old")
        new.rename(tls)
        distribute(d.running(), "ca.pem", tls / "ca.pem")
    for host in d.running():
        assert presents(host, tls / f"{host.name}.pem") and EXCLUDED not in host.log()
    d.zooid("ls", "/")
    old = d.zooid("tls", "check", "zk1:2281", "--tls-ca", tls / "ca.pem", "--cert", d.dir / "tls.old/app.pem", check=False)
    assert old.returncode == 1, old
    restart(d.leader())


@pytest.mark.parametrize("wrong", ["other/zk1.pem", full("ensemble/tls/zk2.pem")], ids=["ca", "host"])
def test_wrong_certificate_is_not_used(deploy, wrong):
    d = deploy(secure=True)
    host, right = d.hosts[1], d.dir / "tls/zk1.pem"
    d.zooid("tls", "init", "--dir", "other", "--member", "zk1")
    distribute([host], "member.pem", d.folder / wrong, EXCLUDED)
    assert presents(host, right)
    assert host.zooid("tls", "check", CONFIG, check=False).returncode == 1
    # Members 1 and 2 must form the quorum over new connections.
    d.hosts[3].stop()
    restart(d.hosts[2])
    distribute([host], "member.pem", right, PASSES)
    assert host.log().count(EXCLUDED) == 1


@pytest.mark.full
def test_certificate_takes_over_when_its_ca_is_trusted(deploy):
    """The old CA is also removed too early. That takes effect, because it may be a revocation."""
    d = deploy(members=1, secure=True)
    host, tls, other = d.hosts[1], d.dir / "tls", d.folder / "other"
    d.zooid("tls", "init", "--dir", other, "--member", "zk1")
    distribute([host], "ca.pem", other / "ca.pem", EXCLUDED)
    assert host.mode() is None
    distribute([host], "ca.pem", tls / "ca.pem", PASSES)
    distribute([host], "member.pem", other / "zk1.pem", EXCLUDED)
    with open(tls / "ca.pem", "a") as both:
        both.write((other / "ca.pem").read_text())
    distribute([host], "ca.pem", tls / "ca.pem")
    assert presents(host, other / "zk1.pem")


@pytest.mark.parametrize("secure", [False, full(True)], ids=["plain", "secure"])
def test_rolling_restart(deploy, secure):
    d = deploy(secure=secure)
    with d.task(commands=3, restarts=3):
        for host in [*d.followers(), d.leader()]:
            d.zooid("status", "--may-stop", host.sid)
            restart(host)
            d.writer.wait_for_progress()


def test_a_local_administrator_reaches_other_hosts_over_tls(deploy):
    d = deploy(secure=True)
    host = d.followers()[0]
    host.stop()
    host.configure({"clientPort": 2181})
    host.start()
    d.wait_ready()
    assert (host.data / "zooid.admin").read_text().split()[-1] == "plain"
    # The other members have no plaintext port, so they answer only over TLS.
    created = host.zooid("admin", "create", "alice", "--config", CONFIG)
    assert all(one.address in created.stdout for one in d.running()), created
    assert host.zooid("member", "list", "--json", "--config", CONFIG).stdout.count('"up"') == 3
    assert "skipped" not in str(host.zooid("admin", "rm", "alice", "--config", CONFIG))
