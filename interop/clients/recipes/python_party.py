"""Contends with the Python package's default locks: python_party.py NAME SERVERS JUDGE_PORT THING..."""

import socket
import sys
import threading
import time
from collections.abc import Callable

import zooid

MUTEXES = "both-curator-mutex", "both-kazoo-mutex"
SESSION_TIMEOUT_S = 4.0
PAUSE_S = 0.01


def take_turns(client: zooid.Client, thing: str, ask: Callable[..., str]) -> None:
    """Runs until the session ends, or a hold is lost."""
    lock = client.lock(f"/trial/{thing}")
    while True:
        with lock as hold:
            answer = ask("enter", thing, hold.fence, hold.path, "alone") if hold.lost is None else "done"
            while answer == "more" and hold.lost is None:
                time.sleep(PAUSE_S / 10)
                answer = ask("write", thing, hold.fence)
            ask("leave", thing, hold.fence)
        time.sleep(PAUSE_S)


def contend(name: str, servers: str, port: int, thing: str) -> None:
    with socket.create_connection(("127.0.0.1", port)) as judge, judge.makefile() as answers:
        judge.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def ask(*words: object) -> str:
            judge.sendall((" ".join(map(str, words)) + "\n").encode())
            return answers.readline().strip()

        ask("party", name)
        while True:
            try:
                with zooid.Client(servers, session_timeout=SESSION_TIMEOUT_S) as client:
                    take_turns(client, thing, ask)
            except zooid.ZooidError as error:
                print(f"{thing}: {error!r}", file=sys.stderr)


def main(name: str, servers: str, port: str, *things: str) -> None:
    for thing in set(things).intersection(MUTEXES):
        threading.Thread(target=contend, args=(name, servers, int(port), thing)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
