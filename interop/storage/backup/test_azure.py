"""A server that keeps its backup in Azure's storage, as Azurite has it."""

import base64
import datetime
import hmac
import http.client
import json
import os
import subprocess

import pytest

from harness import wire
from harness.expect import eventually, free_port, note, require, same
from harness.process import Process
from harness.server import INTEROP_OUT

from . import oracle
from .standalone import standalone
from .storage import BUCKET, replace_environment
from .tool import Place, compare_moments, moments
from .writers import Load

pytestmark = [pytest.mark.slow, pytest.mark.java]

PREFIX = os.path.join(INTEROP_OUT, "backup", "azurite")
PROGRAM = os.path.join(PREFIX, "node_modules/azurite/dist/src/blob/main.js")
OWN = ("AZURE_", "AZURITE_")
"""Beginnings of the variables that say where a storage is, and who asks."""

LARGE = 900_000
"""Bytes of a node. So many of them need an upload in several parts, and downloads in ranges:"""
MANY = 20


class Azurite(Process):
    """The server, with an empty container."""

    place = f"az://{BUCKET}/trial"
    account = "devstoreaccount1"
    # Microsoft's documentation has it for everybody: it opens nothing but this program.
    key = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="

    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        os.makedirs(folder)
        self.port = free_port()

    def __repr__(self) -> str:
        return "Azurite"

    @property
    def env(self) -> dict[str, str]:
        """For processes that shall ask this server alone. Without credentials the library asks a metadata server."""
        kept = {name: value for name, value in os.environ.items()
                if not name.startswith(OWN) and not name.lower().endswith("_proxy")}
        return {**kept, "AZURE_STORAGE_ACCOUNT_NAME": self.account, "AZURE_STORAGE_ACCOUNT_KEY": self.key,
                "AZURE_STORAGE_USE_EMULATOR": "true", "AZURITE_BLOB_STORAGE_URL": f"http://127.0.0.1:{self.port}"}

    def start(self) -> None:
        # It would count its uses at Microsoft.
        self.launch(["node", PROGRAM, "--blobHost", "127.0.0.1", "--blobPort", str(self.port), "--disableTelemetry",
                     "--skipApiVersionCheck", "--inMemoryPersistence"], env=self.env, cwd=self.folder)
        eventually(self._serves, lambda: f"{self!r} serves: {self.log_tail()}")

    def _serves(self) -> bool:
        """Makes the container, as soon as it can."""
        require(not self.ended(), lambda: f"{self!r} ended: {self.log_tail()}")
        now = datetime.datetime.now(datetime.UTC).strftime("%a, %d %b %Y %H:%M:%S GMT")
        headers = {"x-ms-date": now, "x-ms-version": "2021-08-06"}
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
        text = "PUT" + "\n" * 12 + f"{lines}/{self.account}/{self.account}/{BUCKET}\nrestype:container"
        signature = base64.b64encode(hmac.digest(base64.b64decode(self.key), text.encode(), "sha256")).decode()
        signed = {**headers, "Authorization": f"SharedKey {self.account}:{signature}", "Content-Length": "0"}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            connection.request("PUT", f"/{self.account}/{BUCKET}?restype=container", headers=signed)
            reply = connection.getresponse()
            said = reply.read()
        except OSError:
            return False
        finally:
            connection.close()
        require(reply.status == 201, lambda: f"no container: {reply.status} {said!r}")
        return True


@pytest.fixture
def cloud(folder):
    # Azurite is large, so the suite's `install` omits it.
    if not os.path.exists(PROGRAM):
        os.makedirs(PREFIX, exist_ok=True)
        subprocess.run(["npm", "install", "--no-audit", "--no-fund", "--loglevel=error", "--prefix", PREFIX, "azurite@3.37.0"],
                       check=True)
    cloud = Azurite(os.path.join(folder, "azurite"))
    cloud.start()
    return cloud


def test_backup_in_azure_storage(cloud, trees, seed, folder):
    """A server stores all there; moments come back, old objects go, and what is not there is named."""
    place = Place(cloud.place, cloud.env)
    require("holds no backup" in place.run("backup", "list", code=None).said, "an empty place")
    server = standalone("z", os.path.join(folder, "server"), {"backup.place": cloud.place, "backup.intervalInSeconds": 1})
    replace_environment(server, cloud.env)
    server.start().wait_ready()
    client = server.client()
    for number in range(MANY):
        client.call(wire.CREATE, wire.create(f"/large-{number}", os.urandom(LARGE)))
    client.close()

    def is_archived(zxid: int) -> bool:
        told = place.run("backup", "list", "--json", code=None)
        lines = json.loads(told.out)["timelines"] if told.code == 0 else []
        return any(int(span["to_zxid"], 16) >= zxid for line in lines for span in line["restorable"])

    def await_backup() -> None:
        now = server.zxid()
        eventually(lambda: is_archived(now), lambda: f"0x{now:x} is archived: {server.log_tail()}")

    # Otherwise the first snapshot may follow all writes, and leave a single point to restore.
    await_backup()
    with Load(lambda: [server.port], seed, writers=2) as load:
        eventually(lambda: load.count() >= 2000, "writes go on")
    await_backup()
    server.stop()
    merged = os.path.join(folder, "merged")
    history = oracle.merged([server.data], merged)
    chosen = moments(place, history, 3, seed)
    compare_moments(trees, place, merged, chosen, folder)
    place.run("backup", "--data-dir", server.data)
    place.run("backup", "--data-dir", server.data, "--retain-snapshots", "1")
    same(place.run("backup", "verify").code, 0, "exit code of zooid backup verify")
    note(f"{len(chosen)} moments of {len(history)} transactions")
