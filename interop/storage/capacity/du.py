"""Times `zooid du` on a large tree: `interop/run capacity du [NODES]`, by default five million."""

import subprocess
import sys
import tempfile
import time

from harness import wire
from harness.expect import require
from harness.server import ZOOID, Server

BATCH = 1000
DIRECTORIES = 40


def fill(client: wire.Session, parent: str, count: int, size: int) -> None:
    client.create(parent)
    # Only the names differ, so one encoded multi serves for all batches.
    template = wire.multi([(wire.CREATE, wire.create(f"{parent}/#####{n:03}", bytes(size))) for n in range(BATCH)])
    for batch in range(count // BATCH):
        client.call(wire.MULTI, template.replace(b"/#####", b"/%05d" % batch))


def main(nodes: int) -> None:
    settings = {"snapCount": None, "preAllocSize": None, "forceSync": "no"}
    with tempfile.TemporaryDirectory() as folder, Server(folder, settings=settings) as server:
        client = server.client()
        # The widest directory comes first, and is not the largest.
        fill(client, "/a-wide", nodes // 5, 1)
        for number in range(DIRECTORIES):
            fill(client, f"/d{number}", nodes * 4 // 5 // DIRECTORIES, 400 if number == 27 else 100)
        print("nodes:", server.srvr()["Node count"])
        for run in ("first", "second"):
            start = time.monotonic()
            output = subprocess.check_output([ZOOID, "du", "--server", server.connect_string], text=True)
            print(f"{run} run: {time.monotonic() - start:.1f} s")
            require(output.index("/d27") < output.index("/a-wide"), output)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 5_000_000)
