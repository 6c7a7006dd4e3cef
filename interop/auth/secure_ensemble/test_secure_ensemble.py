"""Ensembles enable TLS and SASL, migrate and rotate certificates under load, and reject peers with bad credentials."""

import contextlib
import itertools
import os
import socket
import ssl
import subprocess
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, note, same
from harness.kdc import Kdc
from harness.plugin import java_mark, zooid_only
from harness.server import AGAINST_JAVA, KIND, ZOOID, Server
from harness.writer import wait_for_writes
from quorum.ensemble import checks

from .certificates import Authority, read, replace, shown
from .secured import PRINCIPAL, SASL, TLS, Secured, accept_clients, certificate, jaas_file, key_store, trust_store
from .secured import use_password, use_principal, use_stores

numbers = itertools.count()


def on(*specs: str, full: tuple[str, ...] = (), slow: tuple[str, ...] = ()):
    """Runs a test on each of the ensembles, which are written as `KINDS-MECHANISM-...`. `u` is the kind under test."""
    params = []
    for spec in (*specs, *full, *slow):
        marks = [pytest.mark.slow] if spec in slow else [pytest.mark.full] if spec in full else []
        spec = spec.replace("u", KIND)
        params.append(pytest.param(spec, marks=marks + java_mark(spec.partition("-")[0])))
    return pytest.mark.parametrize("secured", params, indirect=True)


@pytest.fixture(scope="module")
def kdc(module_folder):
    with Kdc(os.path.join(module_folder, "kdc")) as kdc:
        yield kdc


@pytest.fixture
def secured(request, shared, kdc):
    kinds, _, mechanisms = request.param.partition("-")
    return shared(request.param, lambda folder: Secured(kinds, folder, mechanisms, kdc))


class Load:
    """Clients that write all the time, each with one session."""

    def __init__(self, ensemble: Ensemble) -> None:
        self.writers = [checks.CounterWriter(ensemble, first, f"/writer-{next(numbers)}", pace_s=0.005) for first in range(2)]
        for writer in self.writers:
            writer.start()

    def goes_on(self) -> None:
        wait_for_writes(self.writers, 21)

    def come_back(self, tls: ssl.SSLContext | None) -> None:
        """All connections end; the sessions go on over new ones."""
        wire.Client.tls = tls
        self.goes_on()
        for writer in self.writers:
            writer.client.cut()
        self.goes_on()

    def __str__(self) -> str:
        writes = sum(writer.value for writer in self.writers)
        return f"{writes} writes, the longest gap {max(writer.longest_gap_s() for writer in self.writers):.1f} s"


@contextlib.contextmanager
def load(ensemble: Ensemble) -> Iterator[Load]:
    """After it, nothing that was acknowledged is missing on any member, and no session was lost."""
    own = Load(ensemble)
    try:
        yield own
        own.goes_on()
    finally:
        for writer in own.writers:
            writer.stopping.set()
    for writer in own.writers:
        writer.close()
        for member in ensemble.running():
            writer.settle(member)
    checks.same_trees(ensemble)


# --- ensembles of Java that move ------------------------------------------------------------------------------------

@on("8j8-passwords", full=("j8j-tls",), slow=("jjj-tls-passwords", "888-tls-passwords"))
def test_migration_from_java_and_back(secured: Secured) -> None:
    """All members are replaced one by one by those of the other server, and back."""
    ensemble = secured.ensemble
    before = {member.sid: member.kind for member in ensemble.members}
    with load(ensemble) as writes:
        def move(member: Server) -> None:
            member.kind = KIND

        def move_back(member: Server) -> None:
            member.kind = before[member.sid]
        secured.roll(move)
        same({member.kind for member in ensemble.members}, {KIND}, "kinds")
        secured.roll(move_back)
    note(str(writes))


# --- live ensembles that change over --------------------------------------------------------------------------------

@on("uuu-plain", slow=("jz8-plain",))
def test_quorum_tls_is_enabled_and_disabled(secured: Secured) -> None:
    """The three steps of the manual, and the same ones backwards."""
    ensemble = secured.ensemble
    steps: list[dict[str, str]] = [{"portUnification": "true"}, TLS, {"portUnification": "false"}]
    back: list[dict[str, str]] = [{"portUnification": "true"}, {"sslQuorum": "false"}, {"portUnification": "false"}]
    with load(ensemble) as writes:
        same([certificate(member) for member in ensemble.members], [None] * 3, "certificates before")
        for step in steps:
            secured.roll(partial(use_stores, settings=step))
        eventually(lambda: all(map(certificate, ensemble.members)), "all election ports use TLS")
        for step in back:
            secured.roll(partial(use_stores, settings=step))
        same([certificate(member) for member in ensemble.members], [None] * 3, "certificates behind")
    note(str(writes))


@on("uuu-plain")
def test_client_tls_is_enabled_and_disabled(secured: Secured) -> None:
    """The three steps of the manual for the ports of clients, new certificates there, and the same steps backwards."""
    ensemble = secured.ensemble
    own = os.path.join(ensemble.folder, "client.pem")
    replace(own, secured.authority.issue("client"))
    tls = ssl.create_default_context(cadata=secured.authority.certificate)
    tls.load_cert_chain(own)

    def speak(mode: str) -> None:
        secured.roll(partial(accept_clients, mode=mode, tls=tls))
    try:
        with load(ensemble) as writes:
            speak("both")
            writes.come_back(tls)
            speak("tls")
            for member in ensemble.members:
                replace(key_store(member), secured.authority.issue(repr(member)))
            for member in ensemble.members:
                due = shown(read(key_store(member)))
                eventually(partial(shows, member, due, member.port), f"{member!r} shows clients its new certificate")
            writes.come_back(tls)
            speak("both")
            writes.come_back(None)
            speak("plain")
    finally:
        wire.Client.tls = None
    note(str(writes))


@on("uuu-plain", slow=("jz8-plain",))
def test_quorum_sasl_is_enabled(secured: Secured) -> None:
    """The three steps for passwords: allow, say, ask."""
    ensemble = secured.ensemble
    with load(ensemble) as writes:
        for key in SASL:
            def change(member: Server, key: str = key) -> None:
                member.settings[key] = "true"
            secured.roll(change)
    note(str(writes))


# --- certificates that change ---------------------------------------------------------------------------------------

def shows(member: Server, wanted: bytes, port: int | None = None) -> bool:
    return certificate(member, port) == wanted


@on("uuu-tls-passwords", slow=("jz8-tls-passwords",))
def test_certificates_and_ca_are_rotated(secured: Secured) -> None:
    """All certificates are replaced, and the authority with them, while the members run."""
    ensemble = secured.ensemble
    old, new = secured.authority, Authority(ensemble.folder, "another")
    with load(ensemble) as writes:
        for authority, trusted in ((old, (old, new)), (new, (old, new)), (new, (new,))):
            for member in ensemble.members:
                replace(trust_store(member), "".join(one.certificate for one in trusted))
                replace(key_store(member), authority.issue(repr(member)))
            for member in ensemble.members:
                due = shown(read(key_store(member)))
                eventually(partial(shows, member, due), f"{member!r} shows its new certificate")
            # What is connected stays; so somebody must connect anew.
            leader = ensemble.leader()
            leader.stop()
            ensemble.start(leader)
            ensemble.wait_ready()
    secured.authority = new
    note(str(writes))


# --- members that are none ------------------------------------------------------------------------------------------

def foreign_certificate(secured: Secured, member: Server) -> None:
    replace(key_store(member), Authority(member.folder, f"stranger-{next(numbers)}").issue(repr(member)))


def expired_certificate(secured: Secured, member: Server) -> None:
    replace(key_store(member), secured.authority.expired(repr(member)))


def wrong_name(secured: Secured, member: Server) -> None:
    replace(key_store(member), secured.authority.issue(repr(member), "DNS:elsewhere.example"))


def plain_text(_: Secured, member: Server) -> None:
    member.settings["sslQuorum"] = "false"


def wrong_password(_: Secured, member: Server) -> None:
    use_password(member, "wrong")


def no_sasl(_: Secured, member: Server) -> None:
    for key in SASL:
        member.settings[key] = "false"


def foreign_principal(secured: Secured, member: Server) -> None:
    """CVE-2023-44981: the Kerberos server knows it, and it is not a member."""
    use_principal(member, secured.kdc, "zkquorum/elsewhere.example")


@zooid_only
@on("uuu-tls-passwords")
def test_stalled_handshakes_do_not_delay_a_member(secured: Secured) -> None:
    """Connections that begin and say no more hold up nobody. Apache ZooKeeper asks one after the other, each for up to
    30 s with these settings: a member that comes back would wait for 10 minutes."""
    ensemble = secured.ensemble
    leader, member = ensemble.leader(), ensemble.followers()[0]
    member.stop()
    with contextlib.ExitStack() as silent:
        for port in (leader.quorum_port, leader.election_port) * 20:
            to = silent.enter_context(socket.create_connection(("127.0.0.1", port)))
            to.sendall(b"\x16\x03\x01")
        ensemble.start(member)
        ensemble.wait_ready()


# What is wrong with the member, and what the log of the leader, and its own, says of it: one of these words.
FAULTS = [
    (foreign_certificate, "authority|issuer|trust", "authority|issuer|trust"),
    (expired_certificate, "expired", "expired"),
    (wrong_name, "elsewhere.example", "certificate"),
    (plain_text, "plain text", "TLS"),
    (wrong_password, "wrong password", "SASL"),
    (no_sasl, "did not authenticate", "SASL"),
]


@on("uuu-tls-passwords")
@pytest.mark.parametrize(("fault", "leader_says", "it_says"), FAULTS, ids=[fault.__name__ for fault, *_ in FAULTS])
def test_peer_is_rejected(secured, fault, leader_says, it_says):
    rejected(secured, fault, leader_says, it_says)


@on("u8-tickets", "uju-tls-tickets")
def test_members_authenticate_with_kerberos(secured):
    checks.serves(secured.ensemble, "/tickets")


@on("uju-tls-tickets")
def test_foreign_principal_is_rejected(secured):
    rejected(secured, foreign_principal, "is not a member", "SASL")


@zooid_only
@pytest.mark.parametrize(("index", "service"), [(0, "zkquorum"), (3, "zkquorum"), (3, "hdfs")], ids=["called-back", "answered", "other-service"])
def test_former_member_with_a_ticket_learns_of_its_removal(folder, kdc, index, service):
    secured = Secured("zzzz", folder, "tickets", kdc)
    ensemble, former = secured.ensemble, secured.ensemble.members[index]
    for member in ensemble.members:
        member.settings.update({"reconfigEnabled": "true", "skipACL": "yes"})
    with secured:
        former.stop()
        ensemble.members.remove(former)
        leader = ensemble.wait_ready()
        subprocess.run([ZOOID, "cli", "--server", leader.connect_string, "reconfig", "-remove", str(former.sid)], check=True)
        # All members have one host here, so only the principal says that this server is elsewhere.
        own, shared = f"{service}/elsewhere.example", kdc.jaas("QuorumServer", PRINCIPAL, kdc.keytab(PRINCIPAL))
        replace(jaas_file(former), shared + kdc.jaas("QuorumLearner", own, kdc.keytab(own)))
        since = former.log_size()
        former.start_as_configured()
        try:
            is_told = service == "zkquorum"
            reason = "is not in the ensemble's membership" if is_told else "has no quorum"
            eventually(lambda: reason in former.log(since), former.log_tail)
            same(("new membership activated" in former.log(since), former.mode()), (is_told, None))
        finally:
            former.kill()


def rejected(secured: Secured, fault: Callable[[Secured, Server], None], leader_says: str, it_says: str) -> None:
    """Such a member neither follows nor votes, and both sides say why."""
    ensemble = secured.ensemble
    member, other = ensemble.followers()
    leader = ensemble.leader()
    kept = dict(member.settings)
    member.stop()
    fault(secured, member)
    since = {one: one.log_size() for one in ensemble.members}
    ensemble.start(member)
    if AGAINST_JAVA:
        eventually(lambda: "xception" in member.log(since[member]), f"{member!r} fails")
    else:
        says(leader, since[leader], leader_says)
        says(member, since[member], it_says)
    same((member.mode(), eventually(leader.mode, f"{leader!r} answers")), (None, "leader"), "modes")
    if not (AGAINST_JAVA and fault in (wrong_password, no_sasl)):
        has_no_vote(ensemble, member, other, leader)
    member.stop()
    member.settings = kept
    secured.issue_credentials(member)
    ensemble.start(member)
    ensemble.wait_ready()


def has_no_vote(ensemble: Ensemble, member: Server, other: Server, leader: Server) -> None:
    """With its vote there would be a quorum. Beside one that fails with SASL, two of Java find no leader for long."""
    other.stop()
    eventually(lambda: leader.mode() is None, lambda: f"{leader!r} stops to lead: {ensemble.state()}")
    ensemble.start(other)
    eventually(lambda: {leader.mode(), other.mode()} == {"leader", "follower"},
               lambda: f"two serve: {ensemble.state()}")
    same(member.mode(), None, f"the mode of {member!r}")


def says(member: Server, since: int, words: str) -> None:
    """One line names the address and the cause."""
    def said() -> bool:
        warnings = [line for line in member.log(since).splitlines() if " WARN " in line]
        placed = [line for line in warnings if "127.0.0.1:" in line or "localhost:" in line]
        return any(word in line for line in placed for word in words.split("|"))
    eventually(said, lambda: f"{member!r} says {words!r}: {member.log_tail()}")
