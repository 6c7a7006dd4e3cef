"""The HTTP clients on a machine without CA certificates."""

import http.server
import os
import subprocess
import threading

import pytest

from harness.expect import DEADLINE_S, free_port
from harness.server import ZOOID, Server

from .authority import Authority


@pytest.fixture
def zooid(tmp_path):
    (tmp_path / "empty").mkdir()
    bare = {"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": str(tmp_path / "empty"), "HOME": str(tmp_path)}

    def run(*words, **variables):
        return subprocess.run([ZOOID, *words], env=bare | variables, capture_output=True, text=True, timeout=DEADLINE_S)

    return run


def changes(zooid, url, *options):
    return zooid("changes", "--server", url, "--from", "state", "--no-follow", *options)


def serve(folder, port, settings):
    http_port = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port}
    return Server(str(folder / "server"), "z", http_port | settings)


def test_changes_over_plain_http(zooid, tmp_path):
    port = free_port()
    with serve(tmp_path, port, {}):
        done = changes(zooid, f"127.0.0.1:{port}")
        assert done.returncode == 0, done.stderr
        assert "install ca-certificates" in changes(zooid, f"https://127.0.0.1:{port}").stderr


def test_changes_over_https_validates_like_the_other_ports(zooid, tmp_path):
    port, ca = free_port(), Authority(str(tmp_path), "ca")
    # The Web PKI rules of the HTTP library refuse this usage.
    leaf = ca.issue("server", "/CN=server", ["IP:127.0.0.1"], usages="anyExtendedKeyUsage")
    settings = {"admin.forceHttps": "true", "admin.needClientAuth": "true",
                "ssl.quorum.keyStore.location": leaf.pem, "ssl.quorum.trustStore.location": ca.certificate}
    with serve(tmp_path, port, settings):
        other = Authority(str(tmp_path), "other")
        for host, trusted, error in (("127.0.0.1", ca, ""), ("localhost", ca, "NotValidForName"), ("127.0.0.1", other, "UnknownIssuer")):
            no_retry = ["--timeout", "1ms"] if error else []
            done = changes(zooid, f"https://{host}:{port}", "--tls-ca", trusted.certificate, "--cert", leaf.pem, *no_retry)
            assert (done.returncode != 0) == bool(error) and error in done.stderr, done.stderr


class EmptyStore(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.was_reached = True
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"<EnumerationResults><Blobs/></EnumerationResults>" if "restype" in self.path else b"<ListBucketResult/>")

    def log_message(self, *_):
        pass


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
def test_backup_reaches_a_plain_endpoint(zooid, scheme):
    with http.server.HTTPServer(("127.0.0.1", 0), EmptyStore) as store:
        store.was_reached = False
        threading.Thread(target=store.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{store.server_port}"
        # With these dummy credentials, no provider asks a metadata service.
        done = zooid(
            "backup", "list", "--backup", f"{scheme}://bucket/zk",
            AWS_ENDPOINT=url, AWS_ACCESS_KEY_ID="dummy", AWS_SECRET_ACCESS_KEY="dummy",
            AZURE_STORAGE_ENDPOINT=url, AZURE_STORAGE_ACCOUNT_NAME="dummy", AZURE_STORAGE_ACCOUNT_KEY="ZHVtbXk=",
            GOOGLE_BASE_URL=url, GOOGLE_SKIP_SIGNATURE="true", GOOGLE_BEARER_TOKEN="dummy")
        store.shutdown()
        assert store.was_reached, done.stderr
