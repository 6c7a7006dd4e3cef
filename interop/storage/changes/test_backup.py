"""The change stream of a server that has a backup."""

import glob
import json
import os

from harness.expect import eventually, note, require, same
from harness.server import Server
from storage.backup.tool import newest_checkpoint

from .follower import SUPER, read_from

SETTINGS = {"DigestAuthenticationProvider.superDigest": SUPER}


def read_all(server: Server) -> list[bytes]:
    done = read_from([server.admin_port], "oldest")
    same(done.returncode, 0, f"the exit code: {done.stderr.decode()}")
    return done.stdout.splitlines()


def test_purged_changes_come_from_the_backup(folder):
    """A server that has thrown its old files away reads them in its backup."""
    archive = os.path.join(folder, "archive")
    settings = {**SETTINGS, "snapCount": 50, "preAllocSize": 64, "backup.place": archive, "backup.intervalInSeconds": 1}
    server = Server(folder, "z", settings, admin=True)

    def archived() -> int:
        return int(newest_checkpoint(archive).get("zxid", "0"), 16)

    client = server.start().wait_ready().client()
    client.create("/first")
    # The backup begins with a snapshot, which has what was there.
    eventually(lambda: glob.glob(os.path.join(archive, "**", "snapshot.*"), recursive=True), "the backup begins")
    for number in range(300):
        client.create(f"/n{number}", b"data")
    client.close()
    whole = read_all(server)
    last = int(json.loads(whole[-1])["zxid"], 16)
    eventually(lambda: archived() >= last, lambda: f"0x{last:x} is in the backup: 0x{archived():x}")
    server.stop()
    server.purge()
    found = read_all(server.start().wait_ready())
    require(len(found) >= 300 and found == whole[-len(found):], f"{len(found)} of {len(whole)} changes, or others")
    note(f"{len(found)} changes")


def test_oldest_includes_changes_from_before_the_backup(folder):
    """`--from oldest` includes the changes that only the local files hold, made before a backup was configured."""
    archive = os.path.join(folder, "archive")
    server = Server(folder, "z", SETTINGS, admin=True)
    client = server.start().wait_ready().client()
    client.create("/early")
    client.close()
    server.stop()
    server.settings.update({"backup.place": archive, "backup.intervalInSeconds": 1})
    server.start().wait_ready()
    eventually(lambda: glob.glob(os.path.join(archive, "**", "mark"), recursive=True), "the backup has a checkpoint")
    paths = [json.loads(line).get("path") for line in read_all(server)]
    require("/early" in paths, f"the change made before the backup is in the stream: {paths}")
