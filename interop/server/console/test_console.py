"""Starts the servers that suite.mjs visits, and runs its checks."""

import hashlib
import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from auth.security.authority import Authority
from harness.control import Control
from harness.ensemble import Ensemble
from harness.expect import eventually, free_port
from harness.process import Process
from harness.server import REPO, ZOOID, Server

SUPER = {"DigestAuthenticationProvider.superDigest": "super:lK75jTNcA+U9vtVEw5vB51mj/w4="}
"""The password is `secret`."""
ADMIN_SECRET = "0123456789abcdef" * 2
PROXY_NAMES = ["zk.example.test", "unlisted.example.test"]
"""The host names of nginx. Its server accepts only the first."""


class FaultControl(Control):
    def do_pause(self, port):
        self.servers[port].pause()

    def do_resume(self, port):
        self.servers[port].resume()

    def do_lose_file(self, port):
        Path(self.servers[port].data, "version-2", "currentEpoch").unlink()

    def do_start_empty(self, port):
        """Starts a member on a replaced disk, without waiting until it serves."""
        self.servers[port].wipe()
        self.servers[port].start_as_configured()


def start_guarded(folder):
    """Starts a server whose HTTPS port requires a client certificate. That of `operator` belongs to a super user."""
    authority = Authority(folder, "authority")
    operator = authority.issue("operator", "/CN=operator")
    settings = {
        "admin.forceHttps": "true",
        "admin.needClientAuth": "true",
        "ssl.quorum.keyStore.location": authority.issue("server", "/CN=server", ["IP:127.0.0.1"]).pem,
        "ssl.quorum.trustStore.location": authority.certificate,
        "X509AuthenticationProvider.superUser": "CN=operator",
    }
    server = Server(f"{folder}/guarded", "z", settings, admin=True).start().wait_ready()
    origin = f"https://127.0.0.1:{server.admin_port}"
    certificate = {"origin": origin, "certPath": operator.certificate, "keyPath": operator.key}
    return {"client": server.port, "url": f"{origin}/", "certificate": certificate}


def start_initialised(folder):
    """Starts the ensemble of `zooid init --tls`, on free ports."""
    files = Path(folder, "initialised", "localhost")
    directories = ["--dir", files.parent, "--config-dir", files / "conf", "--data-dir", files / "data"]
    subprocess.run([ZOOID, "init", "localhost", "--tls", *directories], check=True, capture_output=True,
                   env=os.environ | {"XDG_CONFIG_HOME": folder})
    server = Server(str(files / "conf"), "z")
    config, ports = Path(server.config), {"2281": server.port, "2888": server.quorum_port, "3888": server.election_port}
    text = re.sub(rf"(?<=[:;=])({'|'.join(ports)})\b", lambda port: str(ports[port[0]]), config.read_text())
    config.write_text(f"{text}admin.serverPort={server.admin_port}\n")
    server.start_as_configured()
    return {"url": f"http://127.0.0.1:{server.admin_port}/", "secret": (files.parent / "admin.token").read_text().strip()}


def start_proxied(folder):
    """Starts a server behind nginx, which is configured as docs/reference/console.md describes."""
    settings = SUPER | {"api.access": "all", "admin.hostNames": PROXY_NAMES[0]}
    server = Server(f"{folder}/proxied", "z", settings, admin=True).start().wait_ready()
    nginx, port = Process(tempfile.mkdtemp(dir=folder, prefix="nginx-")), free_port()
    location = re.search(r"```nginx\n(.*?)```", Path(REPO, "docs/reference/console.md").read_text(), re.DOTALL)[1]
    temporary = [f"{kind}_temp_path {nginx.folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")]
    config, pid_file = Path(nginx.folder, "nginx.conf"), Path(nginx.folder, "nginx.pid")
    # Without a master process, one signal stops all of nginx.
    config.write_text(f"""
        daemon off; master_process off; pid {pid_file}; events {{}}
        http {{
            access_log off; {" ".join(temporary)}
            server {{
                listen 127.0.0.1:{port}; server_name {" ".join(PROXY_NAMES)};
                {location.replace("zk1:8080", f"127.0.0.1:{server.admin_port}")}
            }}
        }}""")
    nginx.launch([os.environ.get("NGINX", "/usr/sbin/nginx"), "-e", "stderr", "-c", config])
    # nginx writes this file after it has opened its port.
    eventually(lambda: nginx.alive() and pid_file.exists(), "nginx listens")
    return {"client": server.port, "url": f"http://{PROXY_NAMES[0]}:{port}/", "names": PROXY_NAMES}


def test_console(folder, run_checks, program_args, sampled):
    settings = dict.fromkeys(["snapCount", "clientPort", "clientPortAddress"]) | SUPER
    settings |= {"backup.place": f"{folder}/backup", "backup.intervalInSeconds": 1, "reconfigEnabled": "true"}
    settings["administrators"] = f"ops:{hashlib.sha256(ADMIN_SECRET.encode()).hexdigest()}"
    ensemble = Ensemble("zzz", folder, settings, admin=True)
    servers = {"guarded": start_guarded(folder), "proxied": start_proxied(folder), "members": [], "secret": ADMIN_SECRET}
    servers["initialised"] = start_initialised(folder)
    servers["observer"] = f"127.0.0.1:{free_port()}:{free_port()}:observer;127.0.0.1:{free_port()}"
    for member in ensemble.members:
        member.client_port_in_line = True
        url = f"http://127.0.0.1:{member.admin_port}/"
        servers["members"].append({"id": member.sid, "client": member.port, "url": url, "config": member.config})
    command = ["node", Path(__file__).with_name("suite.mjs"), *program_args]
    with ensemble, FaultControl(*ensemble.members) as control:
        run_checks(command, control.env | {"SERVERS": json.dumps(servers), "INTEROP_SAMPLE": "1" if sampled else ""})
