"""What shell scripts use: single commands, queues and the mount."""

import os
import shutil
import statistics
import subprocess
import time
from functools import partial
from pathlib import Path

from harness.expect import eventually, free_ports, require
from harness.process import Process

from .run import Figures, Run, seconds

PROCESSES = 50
QUEUE_SIZES, TAKEN_ITEMS, TAKE_LIMIT_S = (1000, 100_000), 1000, 3
MOUNTED_FILES = 1000, 10_000


def median_ms(run: Run, *command: str) -> float:
    return 1000 * statistics.median(seconds(*command) for _ in range(run.scaled(PROCESSES)))


def etcdctl(run: Run) -> Figures:
    with run.directory() as folder:
        client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
        etcd, command = Process(folder), ("etcdctl", "--endpoints", client)
        etcd.launch(["etcd", "--data-dir", f"{folder}/data", "--listen-client-urls", client, "--advertise-client-urls", client,
                     "--listen-peer-urls", peer])
        try:
            eventually(lambda: subprocess.run([*command, "put", "a", "b"], capture_output=True, check=False).returncode == 0, etcd.log_tail)
            return {"`get`": median_ms(run, *command, "get", "a"), "`lock -- true`": median_ms(run, *command, "lock", "l", "--", "true")}
        finally:
            etcd.kill()


def processes(run: Run) -> None:
    def turn(binary: str) -> Figures:
        with run.server(binary) as server:
            server.client().create("/a", b"b")
            at = "--server", server.connect_string
            return {
                "`get`": median_ms(run, binary, "get", *at, "/a"),
                "`lock -- true`": median_ms(run, binary, "lock", *at, "/l", "--", "true"),
                "floor: `true`": median_ms(run, "true"),
            }

    run.compare("whole process (ms)", turn, {"etcdctl": partial(etcdctl, run)} if shutil.which("etcdctl") else {})


def take_rate(command: list[str], count: int) -> float:
    """The rate from the first item on, which leaves out the start of the process."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as consumer:
        assert consumer.stdout
        require(consumer.stdout.readline(), "the queue has an item")
        start, taken = time.perf_counter(), 0
        while taken < count - 1 and time.perf_counter() - start < TAKE_LIMIT_S:
            require(consumer.stdout.readline(), "the queue has all items")
            taken += 1
        elapsed = time.perf_counter() - start
        consumer.kill()
    return taken / elapsed


def queues(run: Run) -> None:
    def turn(binary: str) -> Figures:
        figures = {}
        with run.server(binary) as server:
            for count in map(run.scaled, QUEUE_SIZES):
                at = ["--server", server.connect_string, f"/queue-{count}"]
                lines = b"".join(b"job %d\n" % number for number in range(count))
                figures[f"`queue put --lines`, {count:,} items"] = count / seconds(binary, "queue", "put", "--lines", *at, stdin=lines)
                take = [binary, "queue", "take", "--repeat", "--no-wait", *at]
                figures[f"`queue take --repeat`, {count:,} items"] = take_rate(take, run.scaled(TAKEN_ITEMS))
            lone = run.load(server.connect_string, "set", "-c", "1", "-o", "1", seconds=0.5)
        return figures | {"floor: one write at a time; a take needs two": lone["rate"]}

    run.compare("queues (items per second)", turn)


def mount(run: Run) -> None:
    def turn(binary: str) -> Figures:
        figures = {}
        with run.server(binary) as server:
            for count in map(run.scaled, MOUNTED_FILES):
                run.load(server.connect_string, "fill", "--root", f"/{count}", "--keys", str(count), "--per-parent", "100")
                with run.directory() as folder:
                    point, process = Path(folder, "mount"), Process(folder)
                    point.mkdir()
                    process.launch([binary, "mount", "--server", server.connect_string, f"/{count}", str(point)])
                    try:
                        eventually(partial(os.path.ismount, point), process.log_tail)
                        figures[f"`find`, {count:,} files"] = count / seconds("find", str(point))
                        figures[f"`cat`, {count:,} files"] = count / seconds("find", str(point), "-type", "f", "-exec", "cat", "{}", "+")
                    finally:
                        process.stop()
            lone = run.load(server.connect_string, "get", "-c", "1", "-o", "1", seconds=0.5)
        return figures | {"floor: one read at a time": lone["rate"]}

    run.compare("the mount (files per second)", turn)
