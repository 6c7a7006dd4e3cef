"""A real S3 server on the loopback interface, and a look at its objects from outside."""

import datetime
import hashlib
import hmac
import http.client
import os
import signal
import sys
import tempfile
import urllib.parse
import xml.etree.ElementTree

from harness.expect import Failure, eventually, free_port, require
from harness.process import Process
from harness.server import INTEROP_OUT, Server

from . import faults

MINIO = os.path.join(INTEROP_OUT, "backup", "minio")
BUCKET, REGION = "backups", "us-east-1"
KEY_ID, SECRET = "trial", "not-a-secret"


class Storage(Process):
    """MinIO: what it acknowledged is there after a `kill`."""

    def __init__(self, folder: str, has_object_lock: bool = False) -> None:
        super().__init__(folder)
        self.has_object_lock = has_object_lock
        self.port = free_port()
        os.makedirs(os.path.join(folder, "data"))

    def __repr__(self) -> str:
        return "the storage"

    def start(self) -> None:
        """Returns when it serves its objects."""
        env = {**os.environ, "HOME": self.folder, "MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET,
               # It asks nobody outside for a newer version.
               "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        self.launch([MINIO, "server", "--quiet", "--address", f"127.0.0.1:{self.port}", os.path.join(self.folder, "data")],
                    env=env, process_group=0)
        eventually(self._serves, lambda: f"the storage serves: {self.log_tail()}")

    def _serves(self) -> bool:
        require(not self.ended(), lambda: f"the storage ended: {self.log_tail()}")
        try:
            self.request("PUT", "")
            return self.names() is not None
        except Failure:
            return False

    def request(self, method: str, name: str, body: bytes = b"", **query: str) -> bytes:
        """The body of the reply to a request for an object, or without a name for the bucket."""
        path = f"/{BUCKET}/{urllib.parse.quote(name, safe='/-_.~')}" if name else f"/{BUCKET}"
        asked = "&".join(f"{key}={urllib.parse.quote(value, safe='-_.~')}" for key, value in sorted(query.items()))
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            extra = {"x-amz-bucket-object-lock-enabled": "true"} if self.has_object_lock and not name and not query else {}
            connection.request(method, f"{path}?{asked}", body, signed(method, f"127.0.0.1:{self.port}", path, asked, body, extra))
            reply = connection.getresponse()
            said = reply.read()
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{method} {path}: {error!r}") from error
        finally:
            connection.close()
        # The bucket may be there already.
        if reply.status >= 300 and not (method == "PUT" and not name and reply.status == 409):
            raise Failure(f"{method} {path}: {reply.status} {said!r}")
        return said

    def get(self, name: str) -> bytes:
        return self.request("GET", name)

    def put(self, name: str, body: bytes) -> None:
        self.request("PUT", name, body)

    def remove(self, name: str) -> None:
        self.request("DELETE", name)

    def names(self, prefix: str = "") -> list[str]:
        """All objects whose names begin so."""
        found: list[str] = []
        query = {"list-type": "2", "prefix": prefix}
        while True:
            page = xml.etree.ElementTree.fromstring(self.request("GET", "", **query))
            found += [key.text or "" for key in page.findall("{*}Contents/{*}Key")]
            more = page.findtext("{*}NextContinuationToken", "")
            if not more:
                return found
            query["continuation-token"] = more


def signed(method: str, host: str, path: str, query: str, body: bytes, extra: dict[str, str]) -> dict[str, str]:
    """The headers of a request with version 4 of the signature."""
    now = datetime.datetime.now(datetime.UTC)
    day, moment = now.strftime("%Y%m%d"), now.strftime("%Y%m%dT%H%M%SZ")
    digest = hashlib.sha256(body).hexdigest()
    headers = dict(sorted({"host": host, "x-amz-content-sha256": digest, "x-amz-date": moment, **extra}.items()))
    names = ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    asked = f"{method}\n{path}\n{query}\n{lines}\n{names}\n{digest}"
    scope = f"{day}/{REGION}/s3/aws4_request"
    key = f"AWS4{SECRET}".encode()
    for part in (day, REGION, "s3", "aws4_request"):
        key = hmac.digest(key, part.encode(), "sha256")
    text = f"AWS4-HMAC-SHA256\n{moment}\n{scope}\n{hashlib.sha256(asked.encode()).hexdigest()}"
    signature = hmac.new(key, text.encode(), "sha256").hexdigest()
    return {**headers, "authorization":
            f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={names}, Signature={signature}"}


def environment(port: int) -> dict[str, str]:
    """For a process that shall store at this port, and nowhere else: without an endpoint and credentials, libraries ask
    addresses outside."""
    own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return {**own, "AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION,
            "AWS_ENDPOINT": f"http://127.0.0.1:{port}", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
            "AWS_ALLOW_HTTP": "true", "AWS_EC2_METADATA_DISABLED": "true", "NO_PROXY": "127.0.0.1"}


def replace_environment(server: Server, env: dict[str, str]) -> None:
    """Starts the server with exactly `env`, so that it inherits no cloud credentials."""
    server.environment = env
    server.prefix = ["env", *(word for name in os.environ.keys() - env.keys() for word in ("-u", name))]


def main() -> None:
    """Serves until it is ended, for trials by hand. An argument is the share of requests that fail."""
    ends = (signal.SIGTERM, signal.SIGINT)
    with tempfile.TemporaryDirectory(prefix="zooid-storage-") as folder:
        storage = Storage(folder)
        try:
            storage.start()
            door = faults.Door(storage.port, seed=1)
            door.share = float(sys.argv[1]) if len(sys.argv) > 1 else 0
            own = environment(door.port)
            print("\n".join(f"export {name}={own[name]}" for name in own if name.startswith("AWS_")), flush=True)
            print(f"# --backup s3://{BUCKET}/trial", flush=True)
            signal.pthread_sigmask(signal.SIG_BLOCK, ends)
            signal.sigwait(ends)
        finally:
            storage.kill()


if __name__ == "__main__":
    main()
