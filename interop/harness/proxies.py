"""TCP proxies that accept every connection, and close it if the destination fails: tunnels, and the sidecars of a service mesh."""

import contextlib
import ctypes
import os
import socket
import struct
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from . import network
from .namespaces import require_isolation

CLONE_NEWNET, SO_ORIGINAL_DST = 0x4000_0000, 80
SIDECAR_PORT = 15001
BYPASS_MARK = 1
"""Exempts a proxy's own connections from a sidecar's redirection."""
CONNECT_TIMEOUT_S = 5

Address = tuple[str, int]


def socket_on(host: str | None) -> socket.socket:
    """Creates a socket on a `network.Host`, or in the network of the test process."""

    def create() -> socket.socket:
        with open(f"/run/netns/{host}") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), namespace.name)
        return socket.socket()

    require_isolation()
    if host is None:
        return socket.socket()
    # `setns` moves only the calling thread, and a socket stays in the namespace that it was created in.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(create).result()


def shut_down(*streams: socket.socket) -> None:
    for stream in streams:
        with contextlib.suppress(OSError):
            stream.shutdown(socket.SHUT_RDWR)


def forward(source: socket.socket, target: socket.socket) -> None:
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        shut_down(source, target)


class Proxy:
    """Listens on one host, and connects from `exit_host` to the `destination` of each accepted connection."""

    def __init__(self, host: str | None, address: Address, exit_host: str | None, destination: Callable[[socket.socket], Address]) -> None:
        self._exit_host, self._destination = exit_host, destination
        self._listener = socket_on(host)
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.bind(address)
        self._listener.listen()
        self._streams: set[socket.socket] = set()
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                streams = self._listener.accept()[0], socket_on(self._exit_host)
                self._streams.update(streams)
                threading.Thread(target=self._relay, args=streams, daemon=True).start()

    def _relay(self, client: socket.socket, server: socket.socket) -> None:
        with client, server, contextlib.suppress(OSError):
            server.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, BYPASS_MARK)
            server.settimeout(CONNECT_TIMEOUT_S)
            server.connect(self._destination(client))
            server.settimeout(None)
            for stream in (client, server):
                stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests = threading.Thread(target=forward, args=(client, server), daemon=True)
            requests.start()
            forward(server, client)
            requests.join()
        self._streams.difference_update((client, server))

    def close(self) -> None:
        shut_down(self._listener)
        self._acceptor.join()
        self._listener.close()
        shut_down(*self._streams.copy())


def tunnel(host: str, address: Address, destination: Address) -> contextlib.closing[Proxy]:
    """Forwards a port of `host` through the network of the test process, like `ssh -L`."""
    return contextlib.closing(Proxy(host, address, None, lambda _: destination))


def original_destination(redirected: socket.socket) -> Address:
    port, ip = struct.unpack_from("!2xH4s", redirected.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16))
    return socket.inet_ntoa(ip), port


@contextlib.contextmanager
def sidecar(host: str | None, ports: Sequence[int]) -> Iterator[None]:
    """Intercepts a host's outgoing connections to these ports. Their destinations still see the host's address."""
    nft = [*(network.prefix_of(host) if host else []), "nft", "-f", "-"]
    rule = f"meta mark != {BYPASS_MARK} tcp dport {{ {', '.join(map(str, ports))} }} redirect to :{SIDECAR_PORT}"
    with contextlib.closing(Proxy(host, ("127.0.0.1", SIDECAR_PORT), host, original_destination)):
        network.command(*nft, text=f"table ip sidecar {{ chain out {{ type nat hook output priority -100; {rule}; }}; }}\n")
        try:
            yield
        finally:
            network.command(*nft, text="delete table ip sidecar\n")
