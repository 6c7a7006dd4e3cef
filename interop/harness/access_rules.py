"""Changes every kind of access rule on an ensemble, and checks which clients a member then admits."""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import re
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from . import wire
from .expect import DEADLINE_S, eventually, require, same

SASL = 102
CONTROL_WORD = b"srvr\x01"
Login = tuple[str, str] | None
ADMITTED: list[Login] = [("new", "new"), ("changed", "new")]
REFUSED: list[Login] = [None, ("changed", "old"), ("removed", "old"), ("blocked", "old")]


def log_in(session: wire.Session, user: str, password: str) -> None:
    """Runs a DIGEST-MD5 exchange (RFC 2831)."""
    def md5(text: bytes) -> bytes:
        return hashlib.md5(text).hexdigest().encode()

    found = re.search(rb'nonce="([^"]+)"', session.call(SASL, wire.buffer(b"")).buffer() or b"")
    if not found:
        return
    secret, uri = hashlib.md5(f"{user}:zk-sasl-md5:{password}".encode()).digest(), b"zookeeper/zk-sasl-md5"
    proof = md5(b":".join([md5(secret + b":" + found[1] + b":c"), found[1], b"00000001:c:auth", md5(b"AUTHENTICATE:" + uri)]))
    token = b'username="%s",realm="zk-sasl-md5",nonce="%s",nc=00000001,cnonce="c",digest-uri="%s",response=%s,qop=auth'
    session.call(SASL, wire.buffer(token % (user.encode(), found[1], uri, proof)))


def public_password(session: int) -> bytes:
    """The password that Apache ZooKeeper derives from a session ID, with `java.util.Random`."""
    state, password = (session ^ 0xB3415C00 ^ 0x5DEECE66D) % 2**48, b""
    for _ in range(4):
        state = (state * 0x5DEECE66D + 11) % 2**48
        password += (state >> 16).to_bytes(4, "little")
    return password


def admits(ip: str, login: Login) -> bool | None:
    """Whether a client can read. `None` if it gets no answer, as from a block or a member without a leader."""
    try:
        session = wire.Session(2181, host=ip)
        try:
            if login:
                log_in(session, *login)
            session.call(wire.GET, wire.reading("/"))
            return True
        finally:
            session.drop()
    except wire.Refused:
        return False
    except (wire.Gone, OSError):
        return None


def is_administrator(ip: str, secret: str) -> bool:
    """Whether the holder of `secret` gets the settings, which needs no quorum."""
    with contextlib.suppress(OSError), socket.create_connection((ip, 2181), DEADLINE_S) as stream:
        stream.sendall(CONTROL_WORD)
        lines = stream.makefile("rb")
        lines.readline()
        stream.sendall(f"{secret}\nexport-settings {{}}\n".encode())
        return bool(re.match(rb"ok |refused .*--peers", lines.readline()))
    return False


def http_status(ip: str, path: str, secret: str) -> int | None:
    with contextlib.closing(http.client.HTTPConnection(ip, 8080, timeout=DEADLINE_S)) as connection:
        try:
            connection.request("GET", path, headers={"Authorization": f"Bearer {secret}"})
            return connection.getresponse().status
        except OSError:
            return None


class AccessRules:
    """`zooid` runs a command as an administrator, and returns the finished process."""

    def __init__(self, zooid: Callable[..., Any]) -> None:
        """Stores the earlier rules."""
        self.zooid, self.current = zooid, ""
        for user in "changed", "removed", "blocked":
            zooid("passwd", user, input="old")
        zooid("reload", "--set", "api.access=all")
        self.former = zooid("admin", "create", "former", "--output", "-").stdout.strip()

    def change(self) -> None:
        self.zooid("passwd", "new", input="new")
        self.zooid("passwd", "changed", input="new")
        self.zooid("passwd", "removed", "--delete")
        self.zooid("reload", "--set", "sessionRequireClientSASLAuth=true", "--set", "api.access=local", "--force")
        self.current = self.zooid("admin", "create", "current", "--output", "-").stdout.strip()
        self.zooid("admin", "rm", "former")
        self.zooid("limit", "set", "sasl:blocked", "--block")

    def violations(self, ip: str) -> list[object]:
        wrong: list[object] = [login for login in REFUSED if admits(ip, login)]
        wrong += [login for login in ADMITTED if admits(ip, login) is False]
        wrong += ["api.access"] * (http_status(ip, "/v1/history", self.current) == 200)
        return wrong + ["former administrator"] * is_administrator(ip, self.former)

    @contextlib.contextmanager
    def enforced_by(self, *ips: str) -> Iterator[None]:
        """Tries all clients without a pause, from before these members start until they serve."""
        def watch(ip: str) -> None:
            while not done.wait(0.002):
                same(self.violations(ip), [], f"the wrong decisions of {ip}")

        done = threading.Event()
        with ThreadPoolExecutor(len(ips)) as pool:
            watchers = [pool.submit(watch, ip) for ip in ips]
            try:
                yield
                eventually(lambda: all(admits(ip, login) is not None for ip in ips for login in ADMITTED), "the members serve")
            finally:
                done.set()
            for watcher in watchers:
                watcher.result()
        for ip in ips:
            same(self.violations(ip), [], f"the wrong decisions of {ip}")
            same(http_status(ip, "/v1/history", self.current), 403, "api.access")
            require(is_administrator(ip, self.current), f"{ip} accepts the new administrator")
