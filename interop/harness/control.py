"""Lets a test program in any language start and stop the harness's servers.

The program connects to the loopback port in `HARNESS_PORT`, and sends one line: `VERB ARGUMENT...` calls `Control.do_VERB`.
The reply is `ok VALUE` or `error REASON`, and ends with the connection. A server is identified by its client port.
A shell command can use `python -m harness.control HARNESS_PORT VERB ARGUMENT...`.
"""

from __future__ import annotations

import socket
import socketserver
import sys
import threading
from collections.abc import Callable
from typing import Self

from .expect import DEADLINE_S, Failure, describe, require
from .server import Server

KINDS = {"zooid": "z", "java": "j", "java38": "8"}


class Control(socketserver.ThreadingTCPServer):
    """Serves concurrent requests inside a `with` block, and kills its servers afterwards. A subclass can add verbs."""

    def __init__(self, *servers: Server, factory: Callable[[], Server] | None = None) -> None:
        super().__init__(("127.0.0.1", 0), RequestHandler)
        self.port = self.server_address[1]
        self.env = {"HARNESS_PORT": str(self.port)}
        self.servers: dict[str, Server] = {}
        self._factory = factory
        self.add(*servers)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        # This waits for the requests in flight, so that none starts a server later.
        self.server_close()
        for server in self.servers.values():
            server.kill()

    def add(self, *servers: Server) -> str:
        """Puts servers under the program's control, and returns their ports."""
        self.servers.update({str(server.port): server for server in servers})
        return " ".join(str(server.port) for server in servers)

    def do_new(self) -> str:
        """Starts another server from `factory`, and returns its port when it serves."""
        if self._factory is None:
            raise Failure("this suite has no factory of servers")
        return self.add(self._factory().start().wait_ready())

    def do_start(self, port: str, kind: str | None = None) -> None:
        """Restarts a server on its data, optionally as another of `KINDS`, and waits until it serves."""
        server = self.servers[port]
        if kind:
            server.kind = KINDS[kind]
        server.start_as_configured().wait_ready()

    def do_kill(self, port: str) -> None:
        self.servers[port].kill()

    def do_stop(self, port: str) -> None:
        self.servers[port].stop()

    def do_mode(self, port: str) -> str | None:
        return self.servers[port].mode()


class RequestHandler(socketserver.StreamRequestHandler):
    timeout = DEADLINE_S

    def handle(self) -> None:
        try:
            verb, *arguments = self.rfile.readline().decode().split()
            value = getattr(self.server, "do_" + verb)(*arguments)
            reply = f"ok {'' if value is None else value}"
        except Exception as error:
            reply = f"error {describe(error)}"
        self.wfile.write(reply.encode())


def request(port: int, line: str) -> str:
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile() as reader:
        connection.sendall(line.encode() + b"\n")
        reply = reader.read()
    require(reply.startswith("ok "), f"{line}: {reply}")
    return reply.removeprefix("ok ")


if __name__ == "__main__":
    print(request(int(sys.argv[1]), " ".join(sys.argv[2:])), end="")
