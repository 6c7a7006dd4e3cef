"""The change stream of a server whose versions and zxid counter wrap."""

import json
import os

import pytest

from harness import aged
from harness.expect import eventually, require, same
from harness.server import Server

from .follower import SUPER, Follower, changes, read_from


@pytest.mark.full
def test_stream_across_the_wrap(folder):
    server = Server(folder, "z", {"DigestAuthenticationProvider.superDigest": SUPER}, admin=True)
    aged.write_aged(server.data)
    with server:
        live = Follower(os.path.join(folder, "live"), [server.admin_port], "--from", hex(aged.LAST_ZXID))
        # The reader's own session must not take a zxid near the wrap.
        client = server.client()
        client.create("/ready")
        eventually(lambda: live.find(b'"/ready"'), lambda: f"the stream is open: {live.log_tail()}")
        rounds = aged.cross_the_wrap(client)
        live.reaches(rounds[-1].item)
        streamed = list(changes(live.path))[1:]
        same(len(streamed), 4 * aged.ROUNDS, "changes")
        sets = [(int(it["zxid"], 16), it["stat"]["version"]) for it in streamed if (it["path"], it["kind"]) == ("/app/hot", "set")]
        same(sets, [(it.hot_zxid, it.hot_version) for it in rounds], "the writes of /app/hot")

    # After a restart they come from the log. Every position near the wrap is a cursor, also the counter 0.
    with server:
        near = [index for index, it in enumerate(streamed) if abs(int(it["zxid"], 16) - (aged.EPOCHS + 1 << 32)) <= 2]
        same(len(near), 5, "changes near the wrap")
        for index in near:
            done = read_from([server.admin_port], streamed[index]["id"])
            require(done.returncode == 0, done.stderr.decode())
            same([json.loads(line) for line in done.stdout.splitlines()], streamed[index + 1 :], f"after {streamed[index]['id']}")
