"""Blocking calls yield to the hub of gevent or eventlet."""

from __future__ import annotations

import subprocess
import sys

import pytest

from zooid.testing import Server

PROGRAMS = {
    "contended lock": """
lock, order = client.lock("/lock"), []
def work(name):
    with lock:
        order.append(name)
        green.sleep(0.01)
        order.append(name)
greenlets = [green.spawn(work, name) for name in "ab"]
green.sleep(0)
work("c")
for greenlet in greenlets:
    result(greenlet)
assert sorted(order) == list("aabbcc") and order[::2] == order[1::2], order
""",
    "shared semaphore": """
semaphore, inside, left = client.semaphore("/semaphore", 2), Event(), Event()
def work():
    with semaphore as hold:
        inside.set()
        left.wait()
        return hold.lost
with semaphore:
    other = green.spawn(work)
    inside.wait()
left.set()
assert result(other) is None
""",
    "timeout and kill": """
with client.lock("/lock"):
    with green.Timeout(0.05, False):
        client.lock("/lock").acquire()
        sys.exit("acquired twice")
    waiter = green.spawn(client.lock("/lock").acquire)
    green.sleep(0)
    waiter.kill()
while client.ephemerals():
    pass
""",
    "iterators": """
events = client.watch("/a")
reader = green.spawn(next, events)
green.sleep(0)
try:
    client.watch("/b").next(0.01)
    sys.exit("no timeout")
except TimeoutError:
    client.create("/a")
assert result(reader).kind == "created"
""",
    "more greenlets than file descriptors": """
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
greenlets = [green.spawn(client.exists, "/") for _ in range(500)]
assert all(result(greenlet) for greenlet in greenlets)
""",
    "fork": """
import os
assert result(green.spawn(client.exists, "/"))
child = os.fork()
own = client if child else zooid.Client(sys.argv[1])
for _ in range(100):
    own.exists("/")
if not child:
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
""",
    "a forked child does not poll through its parent": """
import os, pathlib, re, signal
from posix import close, read
def polled():
    info = pathlib.Path(f"/proc/self/fdinfo/{green.get_hub().loop.fileno()}").read_text()
    return set(re.findall("^tfd: *([0-9]+)", info, re.M))
assert result(green.spawn(client.exists, "/"))
before, called = polled(), os.pipe()
if not (child := os.fork()):
    own = zooid.Client(sys.argv[1])
    with green.Timeout(0.01, False):
        own.watch("/a").next()
    os.write(called[1], b".")
    signal.pause()
close(called[1])
assert read(called[0], 1)
after = polled()
os.kill(child, signal.SIGKILL)
assert after <= before, (before, after)
""",
}


#: How each library provides `green`, `Event`, `result` and `patch`.
LIBRARIES = {
    "gevent": """
import gevent as green
from gevent.event import Event
from gevent.monkey import patch_all as patch
result = green.Greenlet.get
""",
    "eventlet": """
import warnings
with warnings.catch_warnings(record=True):  # eventlet announces its retirement.
    import eventlet as green
from eventlet.green.threading import Event
patch, result = green.monkey_patch, green.greenthread.GreenThread.wait
""",
}

# eventlet does not support fork.
CASES = [
    pytest.param(library, name, marks=() if name == "contended lock" else pytest.mark.full)
    for library in LIBRARIES
    for name in PROGRAMS
    if library == "gevent" or "fork" not in name
]


@pytest.mark.parametrize("patch", ["", "patch()"], ids=["plain", "monkey-patched"])
@pytest.mark.parametrize(("library", "name"), CASES)
def test_greenlets(zooid_server: Server, patch: str, library: str, name: str) -> None:
    prologue = f"{LIBRARIES[library]}{patch}\nimport sys, zooid\nclient = zooid.Client(sys.argv[1])\n"
    command = [sys.executable, "-c", prologue + PROGRAMS[name], zooid_server.address]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, ended.stderr) == (0, "")
