"""The audit log: the same requests, and the same lines."""

import os
import re
import struct
from functools import partial

import pytest

from harness import wire
from harness.expect import eventually, note, require, same
from harness.plugin import zooid_only
from harness.server import KIND, Server
from server.rights import login

from .compare import Reviewed, compare
from .ensembles import AUDIT, ROLES, Kinds, audit_file, role_of, standalone

pytestmark = pytest.mark.java

NO_DIFFERENCES = Reviewed()

RIGHTS = [(31, "world", "anyone"), (1, "digest", "eve:hash"), (3, "auth", "")]

THROTTLED = -127

USERS = """Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret";
};
"""

PROVIDERS = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
             "authProvider.2": "org.apache.zookeeper.server.auth.X509AuthenticationProvider", "fips-mode": "false"}

Requests = list[tuple[int, bytes]]


def asked(top: str) -> Requests:
    """Each operation as it succeeds and as it fails, below a node that is not there yet."""
    flags = (wire.PERSISTENT, wire.EPHEMERAL, wire.SEQUENTIAL, wire.EPHEMERAL_SEQUENTIAL)
    creates = [(wire.CREATE, wire.create(f"{top}/{flag}-", b"1", flags=flag)) for flag in flags]
    return [
        (wire.CREATE, wire.create(top)),
        *creates,
        *creates,
        (wire.CREATE2, wire.create(top + "/2", acl=RIGHTS)),
        (wire.CONTAINER, wire.create(top + "/c", flags=wire.AS_CONTAINER)),
        (wire.TTL, wire.create_ttl(top + "/t", b"", wire.OPEN, 3_600_000)),
        (wire.SET, wire.set_data(top, b"2")),
        (wire.SET, wire.set_data(top, b"3", version=7)),
        (wire.SET_ACL, wire.set_acl(top, RIGHTS)),
        (wire.SET_ACL, wire.set_acl(top + "/none", RIGHTS)),
        (wire.GET, wire.reading(top)),
        (wire.MULTI, wire.multi([
            (wire.CHECK, wire.versioned(top)),
            (wire.CREATE, wire.create(top + "/m")),
            (wire.CREATE2, wire.create(top + "/s", flags=wire.SEQUENTIAL)),
            (wire.SET, wire.set_data(top + "/m", b"2")),
            (wire.DELETE, wire.versioned(top + "/m")),
        ])),
        (wire.MULTI, wire.multi([
            (wire.CREATE, wire.create(top + "/m")),
            (wire.DELETE, wire.versioned(top + "/none")),
        ])),
        (wire.DELETE, wire.versioned(top + "/2")),
        (wire.DELETE, wire.versioned(top + "/2")),
        (wire.DELETE, wire.versioned(top)),
        (16, struct.pack(">iii", -1, -1, -1) + struct.pack(">q", -1)),
    ]


@pytest.mark.parametrize("role", ROLES)
def test_audit_lines(kinds: Kinds, role: str) -> None:
    java, tested = kinds.pair(role)
    note(f"{compare(lines_of(java), lines_of(tested), NO_DIFFERENCES)} equal values")


def lines_of(server: Server) -> str:
    client = server.client()
    client.auth("digest", "bob:secret")
    top = "/audit-" + role_of(server)
    for op, body in asked(top):
        client.send(op, body)
        client.receive()
    client.create(top + "/last", flags=wire.EPHEMERAL)
    client.close()
    session = f"session=0x{client.id:x}\t"

    def all_there() -> list[str]:
        found = lines(server, session)
        # It is made, and goes with its session.
        return found if sum(top + "/last" in line for line in found) == 2 else []
    found = eventually(all_there, lambda: f"the last line: {lines(server)[-5:]}")
    # The order of ephemeral nodes that go together is that of a hash table.
    ended = [line for line in found if "OnSessionClose" in line]
    return "\n".join([line for line in found if line not in ended] + sorted(ended))


def lines(server: Server, having: str = "") -> list[str]:
    """The lines of a server, without times, sessions and hashes."""
    with open(audit_file(server)) as file:
        whole = [line for line in file.read().split("\n")[:-1] if having in line]
    return [masked(line) for line in whole]


def masked(line: str) -> str:
    line = re.sub(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3} ", "TIME ", line)
    line = re.sub(r"session=0x[0-9a-f]+", "session=SESSION", line)
    # Java has the names of a connection in no order.
    line = re.sub(r"user=([^\t]*)", lambda names: "user=" + ",".join(sorted(names[1].split(","))), line)
    return re.sub(r"(digest:\w+):\w+:", r"\1:HASH:", line)


def test_ephemeral_deletion_is_audited_on_every_member(kinds: Kinds) -> None:
    """Each member tells once which nodes went with a session of another one."""
    path = "/ended"
    for kind in (kinds.java, kinds.tested):
        client = kind.follower.client()
        client.create(path, flags=wire.EPHEMERAL)
        client.close()
        for server in (kind.leader, kind.follower, kind.observer):
            tells_end(server, path)


def tells_end(server: Server, path: str) -> None:
    def told() -> list[str]:
        return [line for line in lines(server) if f"znode={path}\t" in line and "OnSessionClose" in line]
    found = eventually(told, f"{server!r} tells of {path}")
    same([re.sub("user=[^\t]*", "user=USER", line) for line in found], [
        "TIME INFO o.a.z.a.Slf4jAuditLogger: session=SESSION\tuser=USER\t"
        f"operation=ephemeralZNodeDeletionOnSessionCloseOrExpire\tznode={path}\tresult=success"], repr(server))


def test_start_and_stop_are_audited(folder: str) -> None:
    """What one server says that starts and stops, and one that finds its port taken."""
    compare(starts(folder + "/java", "j"), starts(folder + "/tested", KIND), NO_DIFFERENCES)


def starts(folder: str, kind: str) -> list[list[str]]:
    server, failing = (standalone(os.path.join(folder, name), kind, AUDIT) for name in ("serving", "failing"))
    server.start().wait_ready()
    failing.port = server.port
    failing.start()
    eventually(failing.ended, lambda: f"no port, and it goes on: {failing.log_tail()}")
    server.stop()
    return [lines(server), lines(failing)]


def test_sasl_and_x509_users_are_named(folder: str) -> None:
    """Who has logged in by SASL or shown a certificate, alone and with another identity."""
    equal = compare(users(folder + "/java", "j"), users(folder + "/tested", KIND), NO_DIFFERENCES)
    note(f"{equal} equal values")


def users(folder: str, kind: str) -> list[str]:
    server = standalone(folder, kind, AUDIT)
    jaas, certificates = os.path.join(folder, "jaas.conf"), os.path.join(folder, "tls")
    with open(jaas, "w") as file:
        file.write(USERS)
    server.properties = ["-Djava.security.auth.login.config=" + jaas]
    server.settings.update(PROVIDERS | login.certificates(certificates, "dora"))
    server.start().wait_ready()
    certified = partial(login.certified, server.port, certificates, "dora")
    for number, (connect, more) in enumerate([(server.client, "sasl"), (certified, ""), (certified, "digest")]):
        client = connect()
        if more == "sasl":
            login.log_in(client, "bob", "secret")
        if more == "digest":
            client.auth("digest", "eve:secret")
        client.create(f"/{number}")
        client.close()
    server.stop()
    return [line for line in lines(server) if "operation=create" in line]


@zooid_only
@pytest.mark.parametrize("choice", ["lose", "refuse"])
def test_full_audit_disk(folder: str, choice: str) -> None:
    """Lines are lost, or writes are refused until somebody makes room. Reads go on."""
    server = standalone(folder, "z", AUDIT)
    server.settings["audit.whenFull"] = choice
    os.symlink("/dev/full", audit_file(server))
    server.start().wait_ready()
    client = server.client()
    eventually(lambda: "the audit log cannot be written" in server.log(), server.log_tail)
    client.send(wire.CREATE, wire.create("/a"))
    same(client.receive().code, THROTTLED if choice == "refuse" else 0, "a write")
    client.children("/")
    os.remove(audit_file(server))

    def writes() -> bool:
        client.send(wire.SET, wire.set_data("/", b"1"))
        return bool(client.receive().code == 0)
    eventually(writes, "writes go on")
    eventually(lambda: os.path.exists(audit_file(server)) and lines(server, "operation=setData"), "a new file")
    if choice == "refuse":
        require("operation=serverStart" in lines(server)[0], "the line that had no room comes first")
    server.stop()


@zooid_only
def test_known_audit_differences_still_exist(kinds: Kinds) -> None:
    """Java writes password hashes and control characters as they are. The comparisons mask or avoid both."""
    def user_and_acl(server: Server) -> tuple[str, str]:
        client = server.client()
        client.auth("digest", "a\x1bb:secret")
        client.create("/audit-differences")
        client.call(wire.SET_ACL, wire.set_acl("/audit-differences", RIGHTS[:2]))
        client.close()

        def line() -> re.Match[str] | None:
            with open(audit_file(server)) as file:
                return re.search(rf"session=0x{client.id:x}\tuser=([^\t]*)\t.*\tacl=([^\t]*)\t", file.read())
        found = eventually(line, lambda: f"{server!r} audits setAcl: {lines(server)[-3:]}")
        assert found
        return found[1], found[2]

    (java_user, java_acl), (user, acl) = map(user_and_acl, kinds.pair("standalone"))
    require("a\x1bb" in java_user and "digest:eve:hash:" in java_acl, f"Java audits {java_user!r} and {java_acl!r}")
    require("\x1b" not in user and re.search(r"a\\\S+b", user), f"Zooid audits the user {user!r}")
    same(acl, java_acl.replace(":hash:", ":x:"), "the ACL that Zooid audits")
