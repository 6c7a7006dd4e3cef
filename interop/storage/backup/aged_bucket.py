"""An S3 bucket in memory that can fail for the servers, and shows them an aged archive."""

import bisect
import contextlib
import http.server
import re
import threading
import time
import urllib.parse
from collections import Counter
from collections.abc import Iterator

LOCATION = "s3://backups/zk"
SEGMENTS_PER_DAY = 17_280
"""In a bucket that keeps its objects."""


def environment(host: str, port: int) -> dict[str, str]:
    return {
        "AWS_ACCESS_KEY_ID": "dummy",
        "AWS_SECRET_ACCESS_KEY": "dummy",
        "AWS_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": f"http://{host}:{port}",
        "AWS_EC2_METADATA_DISABLED": "true",
        "NO_PROXY": host,
    }


class AgedBucket(http.server.ThreadingHTTPServer):
    """The first timeline also lists `days` of log segments. They are in epoch 0, before all transactions of an ensemble.

    A client at the address `operator` always gets an answer, and sees only real objects."""

    daemon_threads = True

    def __init__(self, address: tuple[str, int], days: int, page_s: float = 0, operator: str = "") -> None:
        super().__init__(address, Handler)
        self.page_s, self.operator = page_s, operator
        self.objects: dict[str, bytes] = {}
        self.aged = range(1, 1 + days * SEGMENTS_PER_DAY)
        self.began = time.time() - 5 * len(self.aged)
        self.timeline = self.fault = ""
        self.counts: Counter[str] = Counter()
        """The `requests`, and the listed `names`."""
        self.rounds_s: list[float] = []
        """For each checkpoint, the time since it was last read."""
        self.read_at = 0.0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: object, client_address: object) -> None:
        """Killed servers reset their connections."""

    @contextlib.contextmanager
    def failing(self, fault: str) -> Iterator[None]:
        """`fault` is an HTTP status, or `hang`."""
        self.fault = fault
        try:
            yield
        finally:
            self.fault = ""

    def store(self, name: str, body: bytes) -> None:
        if "/archive-1/" in name:
            self.timeline = self.timeline or name.rpartition("/")[0]
        self.objects[name] = body
        if "/checkpoints-2/" in name:
            self.rounds_s.append(time.monotonic() - self.read_at)

    def aged_name(self, zxid: int) -> str:
        at = time.strftime("%Y%m%dT%H%M%S000Z", time.gmtime(self.began + 5 * zxid))
        return f"{self.timeline}/log.{zxid:016x}.{zxid - 1:016x}-{zxid:016x}.{at}-{at}.{zxid:08x}-{zxid:08x}.zst"

    def page(self, prefix: str, after: str, size: int, is_aged: bool) -> list[str]:
        """Has one more name than `size` if the listing goes on."""
        start = bisect.bisect_right(self.aged, max(prefix, after), key=self.aged_name)
        aged = map(self.aged_name, self.aged[start : start + size + 1] if is_aged else [])
        names = sorted(name for name in [*aged, *self.objects.copy()] if name.startswith(prefix) and name > after)
        if is_aged and len(names) > size > 2:
            time.sleep(self.page_s)
        self.counts["names"] += len(names[:size])
        return names[: size + 1]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: AgedBucket

    def log_message(self, format: str, *args: object) -> None:
        pass

    def reply(self, status: int, body: bytes = b"", *headers: tuple[str, str]) -> None:
        self.send_response(status)
        for name, value in [("Content-Length", str(len(body))), ("ETag", '"1"'), ("Last-Modified", self.date_time_string()), *headers]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def respond(self) -> None:
        url, bucket = urllib.parse.urlsplit(self.path), self.server
        query, name = dict(urllib.parse.parse_qsl(url.query)), urllib.parse.unquote(url.path).removeprefix("/backups/")
        length = int(self.headers.get("Content-Length", 0))
        body, is_server = self.rfile.read(length), self.client_address[0] != bucket.operator
        bucket.counts["requests"] += 1
        if "/checkpoints-2/" in query.get("prefix", ""):
            bucket.read_at = time.monotonic()
        while is_server and bucket.fault == "hang":
            time.sleep(0.1)
        if is_server and (fault := bucket.fault).isdigit():
            self.reply(int(fault))
        elif len(body) < length:
            self.reply(400)
        elif "list-type" in query:
            self.list_objects(query, is_server)
        elif self.command == "PUT":
            bucket.store(name, body)
            self.reply(200)
        elif self.command == "POST":
            self.delete_objects(re.findall("<Key>([^<]*)", body.decode()))
        elif data := bucket.objects.get(name):
            self.reply(206, data, ("Content-Range", f"bytes 0-{len(data) - 1}/{len(data)}"))
        else:
            self.reply(404)

    do_GET = do_PUT = do_POST = respond

    def list_objects(self, query: dict[str, str], is_server: bool) -> None:
        size, after = int(query.get("max-keys", 1000)), query.get("continuation-token") or query.get("start-after", "")
        names = self.server.page(query["prefix"], after, size, is_server)
        token = f"<NextContinuationToken>{names[size - 1]}</NextContinuationToken>" if len(names) > size else ""
        rows = "".join(
            f"<Contents><Key>{name}</Key><Size>{len(self.server.objects.get(name, b'x'))}</Size>"
            "<LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            for name in names[:size]
        )
        self.reply(200, f"<ListBucketResult>{token}{rows}</ListBucketResult>".encode())

    def delete_objects(self, names: list[str]) -> None:
        for name in names:
            self.server.objects.pop(name, None)
        rows = "".join(f"<Deleted><Key>{name}</Key></Deleted>" for name in names)
        self.reply(200, f"<DeleteResult>{rows}</DeleteResult>".encode())
