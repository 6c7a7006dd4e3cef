"""Servers with a TLS port, and raw connections to them."""

import contextlib
import socket
import ssl
from collections.abc import Iterable, Iterator, Mapping, Sequence

from harness.expect import DEADLINE_S, eventually, free_port, require
from harness.server import KIND, Server

from .authority import PASSWORD, Authority, Leaf


def stores(leaf: Leaf, trust: Authority, kind: str, prefix: str = "ssl") -> dict[str, str]:
    """The settings of a server that shows a certificate and trusts an authority."""
    settings: dict[str, str] = {}
    for name, store in (("keyStore", leaf.store(kind)), ("trustStore", trust.trust(kind))):
        settings |= {f"{prefix}.{name}.location": store.file, f"{prefix}.{name}.type": store.kind}
        if store.kind != "PEM":
            settings[f"{prefix}.{name}.password"] = store.password
    return settings


def configured(folder: str, settings: Mapping[str, str], properties: Sequence[str] = (), *, plain: bool = True,
               secure: bool = True) -> Server:
    """A server that is not started, with a plaintext port, a TLS port or both."""
    # Only this connection factory of Apache ZooKeeper supports TLS.
    defaults: dict[str, object] = {
        "clientPortAddress": None, "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
    if not plain:
        defaults["clientPort"] = None
    if secure:
        defaults["secureClientPort"] = free_port()
    server = Server(folder, KIND, {**defaults, **settings}, properties=properties)
    server.word_timeout_s = 20
    return server


def secure_port(server: Server) -> int:
    return int(str(server.settings["secureClientPort"]))


def wait_listening(server: Server) -> None:
    if server.settings.get("clientPort", server.port):
        server.wait_ready()
        # A standalone Java server serves on the plaintext port before it binds the TLS port.
        if not (server.is_java and server.settings.get("secureClientPort")):
            return
    eventually(lambda: server.alive() and reachable(secure_port(server)), lambda: f"{server!r} starts: {server.log_tail()}")


@contextlib.contextmanager
def all_started(servers: Iterable[Server]) -> Iterator[None]:
    """Starts the servers concurrently."""
    with contextlib.ExitStack() as stack:
        started = [server.start() for server in servers]
        for server in started:
            stack.callback(server.kill)
        for server in started:
            wait_listening(server)
        yield


@contextlib.contextmanager
def serving(server: Server) -> Iterator[Server]:
    with all_started([server]):
        yield server


def failed_start(server: Server) -> str:
    """Returns the log of a server that must refuse to start."""
    server.start()
    eventually(server.ended, f"{server!r} refuses to start")
    code = server.child.returncode
    server.kill()
    require(code != 0, lambda: f"{server!r} ended with 0: {server.log_tail()}")
    return server.log()


def reachable(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=2).close()
        return True
    except OSError:
        return False


def secured(port: int, trust: Authority, leaf: Leaf | None = None) -> ssl.SSLSocket:
    """A connection over TLS, for bytes of our own."""
    context = ssl.create_default_context(cafile=trust.certificate)
    if leaf:
        context.load_cert_chain(leaf.certificate, leaf.key, PASSWORD)
    return context.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=DEADLINE_S), server_hostname="localhost")


def word(to: socket.socket, text: str) -> str:
    """The answer to a four-letter word, and the end of the connection."""
    answer = b""
    with to:
        to.sendall(text.encode())
        while chunk := to.recv(65536):
            answer += chunk
    return answer.decode()
