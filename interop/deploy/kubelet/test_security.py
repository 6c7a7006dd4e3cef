"""TLS and passwords, under a Curator client outside the cluster."""

import socket
import ssl

import pytest

from deploy.chart.test_chart import objects
from harness.access_rules import admits

from .node import run
from .release import ip, poll, set_secret, uids

pytestmark = [pytest.mark.namespaces, pytest.mark.java]


def test_enabling_tls(zk):
    """Follows docs/reference/chart.md, with the names that the chart requests from cert-manager."""
    def step(**values):
        before = uids()
        zk.upgrade(**values)
        zk.await_members(3)
        assert not before.items() & uids().items()

    rendered = objects({"certificate": {"issuerRef": {"name": "ca"}}, "tls": {"members": {"secretName": "zk-tls"}}})
    set_secret("zk-tls", zk.issue(hosts=",".join(rendered["Certificate zk-tls"]["spec"]["dnsNames"])))
    with zk.writing():
        step(tls={"members": {"secretName": "zk-tls"}}, config={"sslQuorum": False, "portUnification": True})
        step(config={"sslQuorum": True})
        step(tls={"clients": {"secretName": "zk-tls"}}, config={"portUnification": False})
    with zk.writing(tls=True):
        step(tls={"clients": {"only": True}})
    run("helm", "test", "zk")
    assert admits(ip("zk-0"), None) is None


def logins(password):
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    users = {"Server": f'user_app="{password}"', "Client": f'username="app" password="{password}"',
             "QuorumServer": f'user_member="{password}"', "QuorumLearner": f'username="member" password="{password}"'}
    return {"jaas.conf": "".join("%s { %s %s; };\n" % (name, module, user) for name, user in users.items())}


def presented(pod):
    with socket.create_connection((ip(pod), 2281), timeout=30) as plain, ssl._create_unverified_context().wrap_socket(plain) as tls:
        return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))


def test_secured_ensemble_scales_and_rotates_its_secrets(release):
    old, new = release.issue(), release.issue("new-ca")
    set_secret("zk-tls", old)
    set_secret("zk-logins", logins("first"))
    release.install(
        replicaCount=1, tls={"clients": {"secretName": "zk-tls", "only": True}, "members": {"secretName": "zk-tls"}},
        sasl={"secretName": "zk-logins", "clients": True, "members": True}, config={"sessionRequireClientSASLAuth": True})
    release.await_members(1)
    with release.writing(tls=True, login=("app", "first")):
        for count in 3, 1, 3:
            release.scale(count)
            release.await_members(count)
            if count == 3:
                # The next step then removes the leader. The empty pod must recognise a quorum through TLS.
                run("kubectl", "delete", "pvc/data-zk-0", "pod/zk-0")
                release.await_members(count)
    before = uids()
    set_secret("zk-logins", logins("second"))
    set_secret("zk-tls", new)
    poll(lambda: all(presented(pod) in new["tls-combined.pem"] for pod in before), "the members present the new certificate")
    # This pod never sees the old secrets.
    run("kubectl", "delete", "pod", "zk-1")
    release.await_members(3)
    run("helm", "test", "zk")
    assert uids() | {"zk-1": before["zk-1"]} == before
