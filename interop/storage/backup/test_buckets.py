"""Backups to buckets with Object Lock, immutable objects, unusual keys, stalls or a slow uplink."""

import contextlib
import datetime
import functools
import json
import os
import pty
import re
import select
import subprocess
import threading
import time
import urllib.parse
from collections import Counter
from collections.abc import Iterator
from email.message import Message

import pytest

from harness import wire
from harness.expect import DEADLINE_S, eventually, require, same
from harness.server import Server

from .faults import Door, Refusal
from .standalone import standalone
from .storage import BUCKET, Storage, environment, replace_environment
from .tool import Place

MULTIPART_NODES = 10
"""With nodes of 900 kB, the log exceeds one upload part."""


@contextlib.contextmanager
def bucket(folder: str) -> Iterator[tuple[Storage, Door, Place]]:
    storage = Storage(os.path.join(folder, "storage"))
    storage.start()
    door = Door(storage.port, seed=0)
    try:
        yield storage, door, Place(f"s3://{BUCKET}/zk", environment(door.port))
    finally:
        door.shutdown()
        storage.kill()


@contextlib.contextmanager
def running(server: Server) -> Iterator[Server]:
    server.start().wait_ready()
    try:
        yield server
    finally:
        server.stop()


def write(server: Server, prefix: str, count: int, size: int) -> None:
    client = wire.Client(server.port, timeout_s=DEADLINE_S)
    for number in range(count):
        client.create(f"{prefix}{number}", os.urandom(size))
    client.close()


def test_bucket_with_object_lock(folder):
    """S3 requires a checksum on every upload to a bucket with a retention period."""
    def require_checksum(method: str, path: str, headers: Message) -> Refusal | None:
        has_checksum = "content-md5" in headers or any(name.lower().startswith("x-amz-checksum-") for name in headers)
        if method != "PUT" or has_checksum:
            return None
        return 400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock parameters"

    with bucket(folder) as (_, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        door.policy = require_checksum
        # The first rejected request is a whole snapshot in the first run, and a part of the log in the second.
        for count in (1, MULTIPART_NODES):
            write(server, f"/{count}-", count, 900_000)
            place.run("backup", "--data-dir", server.data)
        place.run("backup", "verify")


def forbid_overwriting(storage: Storage, method: str, path: str, headers: Message) -> Refusal | None:
    key = path.removeprefix(f"/{BUCKET}/")
    is_locked = method == "DELETE" or method == "PUT" and key in storage.names(key)
    return (403, "AccessDenied", "retentionPolicyNotMet") if is_locked else None


def checkpoint_ms(place: Place) -> int:
    listed = place.run("backup", "list", "--json", code=None)
    marks = [line["mark"] for line in json.loads(listed.out or "{}").get("timelines", []) if line["mark"]]
    return max((mark["time_ms"] for mark in marks), default=0)


def test_bucket_with_immutable_objects(folder):
    """No object can be replaced, yet the checkpoints of the command and of a server advance."""
    with bucket(folder) as (storage, door, place):
        door.policy = functools.partial(forbid_overwriting, storage)
        with running(standalone("z", os.path.join(folder, "server"))) as server:
            for name in ("/first", "/second", "/third"):
                write(server, name, 1, 1)
                before = time.time() * 1000
                place.run("backup", "--data-dir", server.data)
                require(checkpoint_ms(place) >= int(before), f"the checkpoint does not cover {name}")
            place.run("backup", "verify")
        place = Place(f"s3://{BUCKET}/continuous", place.env)
        server = standalone("z", os.path.join(folder, "archiver"))
        server.settings.update({"backup.place": place.place, "backup.intervalInSeconds": "1"})
        replace_environment(server, place.env)
        for name in ("/first", "/restarted"):
            with running(server):
                write(server, name, 1, 1)
                for _ in range(2):
                    now = time.time() * 1000
                    eventually(lambda now=now: checkpoint_ms(place) > now, lambda: f"the checkpoint advances: {server.log_tail()}")
        require("continuous backup failed" not in server.log(), server.log())
        same(len(place.listed()), 1, "timelines")


def test_no_object_is_overwritten_in_each_round(folder):
    """A versioned bucket keeps every upload of a name. One refused checkpoint changes nothing."""
    def count(method: str, path: str, headers: Message) -> Refusal | None:
        if method != "PUT":
            return None
        uploads[path] += 1
        return left.pop() if left and "/checkpoints-2/" in path else None

    uploads, left = Counter(), []
    with bucket(folder) as (storage, door, place):
        door.policy = count
        server = standalone("z", os.path.join(folder, "archiver"))
        server.settings.update({"backup.place": place.place, "backup.intervalInSeconds": "1"})
        replace_environment(server, place.env)
        with running(server):
            write(server, "/first", 1, 1)
            eventually(lambda: checkpoint_ms(place), server.log_tail)
            left.append((403, "AccessDenied", "the policy is changing"))
            eventually(lambda: max(uploads.values()) > 4 or len(storage.names("zk/checkpoints-2/")) >= 7, server.log_tail)
            assert max(uploads.values()) <= 4 and not left, uploads
        same({name.split("/")[1] for name in storage.names()}, {"archive-1", "checkpoints-2"}, "the directories")


def test_credentials_for_only_the_archive_directory_are_told_what_is_missing(folder):
    def limit(method: str, path: str, headers: Message) -> Refusal | None:
        return None if "archive-1" in path else (403, "AccessDenied", "outside the permitted prefix")

    with bucket(folder) as (_, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        door.policy = limit
        write(server, "/first", 1, 1)
        refused = place.run("backup", "--data-dir", server.data, code=1)
        assert "checkpoints-2" in refused.err and "AccessDenied" in refused.err, refused.err


def test_a_store_that_denies_the_read_of_a_missing_key(folder):
    def deny_missing(method: str, path: str, headers: Message) -> Refusal | None:
        key = path.removeprefix(f"/{BUCKET}/")
        is_missing = method in ("GET", "HEAD") and "?" not in path and key not in storage.names(key)
        return (403, "AccessDenied", "no such key, or no permission") if is_missing else None

    with bucket(folder) as (storage, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        door.policy = deny_missing
        write(server, "/first", 1, 1)
        place.run("backup", "--data-dir", server.data)
        place.run("backup", "verify")


def test_old_checkpoints_are_deleted_where_that_is_permitted(folder):
    def forbid_deleting(method: str, path: str, headers: Message) -> Refusal | None:
        return (403, "AccessDenied", "retentionPolicyNotMet") if method == "DELETE" or "?delete" in path else None

    with bucket(folder) as (storage, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/first", 1, 1)
        place.run("backup", "--data-dir", server.data)
        [first] = storage.names("zk/checkpoints-2/")
        for directory in ("fe", "fd"):
            storage.put(first.replace("/ff/ff-", f"/{directory}/ff-"), storage.get(first))
        for policy, is_kept in ((forbid_deleting, True), (lambda *_: None, False)):
            door.policy = policy
            place.run("backup", "--data-dir", server.data, "--retain-days", "30")
            same(first in storage.names(), is_kept, "whether the first checkpoint is kept")


def test_a_store_that_lists_only_whole_directories_restores(folder):
    """Release 0.1.2 could back up to S3 Express."""
    def refuse_ranges(method: str, path: str, headers: Message) -> Refusal | None:
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(path).query))
        is_range = "start-after" in query or not query.get("prefix", "/").endswith("/")
        return (400, "InvalidRequest", "directory buckets list no ranges") if is_range else None

    with bucket(folder) as (_, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/first", 1, 1)
        place.run("backup", "--data-dir", server.data)
        door.policy = refuse_ranges
        at = datetime.datetime.fromtimestamp(checkpoint_ms(place) / 1000, datetime.UTC)
        place.restore(os.path.join(folder, "restored"), at.isoformat(timespec="milliseconds"))


def list_with(storage: Storage, extra: list[str], method: str, path: str) -> bytes | None:
    """Answers a listing as S3 would if the bucket also had the keys `extra`, which MinIO does not accept."""
    query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(path).query))
    if "list-type" not in query:
        return None
    after = query.get("continuation-token") or query.get("start-after", "")
    keys = sorted(key for key in storage.names() + extra if key.startswith(query["prefix"]) and key > after)
    page = keys[:int(query.get("max-keys", 1000))]
    entries = [f"<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>" for key in page]
    token = f"<NextContinuationToken>{page[-1]}</NextContinuationToken>" if page != keys else ""
    return f"<ListBucketResult>{''.join(entries)}{token}</ListBucketResult>".encode()


def test_bucket_with_empty_path_segments(folder):
    """Keys with `//` or `..` before, among and after the objects are reported, and hide none of them."""
    with bucket(folder) as (storage, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/first", 1, 1)
        place.run("backup", "--data-dir", server.data)
        timeline = place.listed()[0]["timeline"]
        foreign = ["archive-1//a", f"archive-1/{timeline}/m//b", f"archive-1/{timeline}/m//c", "archive-1/z/../d"]
        door.stand_in = functools.partial(list_with, storage, [f"zk/{name}" for name in (*foreign, "archive-1//")])
        write(server, "/second", 1, 1)
        zxid = eventually(server.zxid, "the server reports its zxid")
        place.run("backup", "--data-dir", server.data)
        listed = json.loads(place.run("backup", "list", "--json").out)
        same((listed["foreign"], [line["timeline"] for line in listed["timelines"]]), (foreign, [timeline]), "the listing")
        place.restore(os.path.join(folder, "restored"), zxid)


def test_stalled_bucket_shows_progress(folder):
    """Each command shows progress on a terminal while the storage withholds its response."""
    shown = threading.Event()

    def withhold(method: str, path: str, headers: Message) -> None:
        if "/log." in path:
            shown.wait(DEADLINE_S)

    with bucket(folder) as (_, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/first", 1, 1)
        door.policy = withhold
        for activity, words in (("backing up", ["backup", "--data-dir", server.data]), ("verifying", ["backup", "verify"]),
                                ("restoring", ["restore", "--data-dir", os.path.join(folder, "restored")]),
                                ("reading", ["restore", "--into", f"127.0.0.1:{server.port}"])):
            shown.clear()
            screen, terminal = pty.openpty()
            with subprocess.Popen(place.command(*words), env={**place.env, "TERM": "xterm"}, stdin=subprocess.DEVNULL,
                                  stdout=subprocess.DEVNULL, stderr=terminal) as command:
                try:
                    text = b""
                    while not re.search(rf"\r{activity}: \d+ s".encode(), text):
                        require(select.select([screen], [], [], DEADLINE_S)[0], f"no progress for {words}: {text!r}")
                        text += os.read(screen, 4096)
                finally:
                    shown.set()
            same(command.returncode, 0, f"the exit code of {words}")
            os.close(screen)
            os.close(terminal)


def test_bucket_with_directory_keys(folder):
    """Consoles and sync tools create an empty key for each directory."""
    with bucket(folder) as (storage, _, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/first", 1, 1)
        place.run("backup", "--data-dir", server.data)
        for key in ("zk/archive-1/", f"zk/archive-1/{place.listed()[0]['timeline']}/"):
            storage.put(key, b"")
            require(key in storage.names("zk/"), f"{key} is not listed")
        place.run("backup", "verify")


@pytest.mark.slow
def test_bucket_over_a_slow_uplink(folder):
    """One upload part takes longer than the timeout for a stalled response."""
    with bucket(folder) as (_, door, place), running(standalone("z", os.path.join(folder, "server"))) as server:
        write(server, "/large", MULTIPART_NODES, 900_000)
        door.upload_bytes_per_s = 230_000
        place.run("backup", "--data-dir", server.data)
        place.run("backup", "verify")
