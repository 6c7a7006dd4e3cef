"""OpenAPI Generator accepts the server's document, and its Python client reads and writes nodes."""

import subprocess
import urllib.request
from pathlib import Path

import pytest

from harness.plugin import zooid_only
from harness.server import INTEROP_OUT, QUICK, Server

OUT = Path(INTEROP_OUT, "openapi")
PROGRAM = """
import sys
import openapi_client as api
client = api.DefaultApi(api.ApiClient(api.Configuration(host=sys.argv[1])))
for path in "app", "app/config", "app/old":
    client.post_nodes_by_path(path, body=b"red")
client.put_nodes_by_path("app/config", body=b"blue")
client.delete_nodes_by_path("app/old")
assert client.get_nodes_by_path("app/config").data == "blue"
assert [child.name for child in client.get_children_by_path("app").children] == ["config"]
assert "app" in [child.name for child in client.get_children_by_path("").children]
"""


@zooid_only
@pytest.mark.java
def test_the_generated_python_client_works(folder):
    server = Server(f"{folder}/server")
    server.admin = True
    with server:
        url = f"http://{server.host}:{server.admin_port}"
        urllib.request.urlretrieve(f"{url}/v1/openapi.json", f"{folder}/api.json")
        generator = ["java", QUICK, "-jar", next(OUT.glob("lib/*.jar"))]
        options = ["-g", "python", "-i", "api.json", "--global-property", "apiTests=false,modelTests=false,apiDocs=false,modelDocs=false"]
        subprocess.run([*generator, "generate", *options], cwd=folder, check=True)
        subprocess.run([OUT / "venv/bin/python", "-c", PROGRAM, url], cwd=folder, check=True)
        assert server.client().get("/app/config") == b"blue"
