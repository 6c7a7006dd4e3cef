"""The log, `status`, the metrics and `zooid tls check` agree on whether a renewal is overdue."""

import json
import re
import subprocess
import time
from pathlib import Path

import pytest

from harness.expect import eventually, free_port
from harness.server import ZOOID, Server

HOUR_S, DAY_S = 3600, 86400
CA_CONFIG = ("[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\n"
             "[any]\ncommonName=supplied\n[leaf]\nsubjectAltName=IP:127.0.0.1\n[root]\nbasicConstraints=critical,CA:true\n")
NEW_CA = (-DAY_S, 3650 * DAY_S)


def run(folder, *words, check=True):
    return subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=60, check=check)


def issue(folder, name, validity, *signer):
    start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + offset)) for offset in validity)
    run(folder, *f"openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key -subj /CN={name} -out csr".split())
    run(folder, *f"openssl ca -batch -notext -config ca.cnf -extensions {name} -keyfile root.key -in csr -out {name}.pem".split(),
        "-startdate", start, "-enddate", end, *signer)


@pytest.mark.parametrize(("leaf", "root", "is_overdue"), [
    pytest.param((-60, DAY_S), NEW_CA, False, id="new one-day certificate"),
    pytest.param((-3 * HOUR_S, HOUR_S + 8), NEW_CA, True, id="last quarter begins"),
    pytest.param((-710 * DAY_S, 20 * DAY_S), NEW_CA, False, id="20 days of two years"),
    pytest.param((-60, DAY_S), (-725 * DAY_S, 5 * DAY_S), True, id="old CA in the chain"),
])
def test_only_an_overdue_renewal_is_reported(folder, leaf, root, is_overdue):
    Path(folder, "ca.cnf").write_text(CA_CONFIG)
    Path(folder, "index").touch()
    issue(folder, "root", root, "-selfsign")
    issue(folder, "leaf", leaf, "-cert", "root.pem")
    Path(folder, "keys.pem").write_text("".join(Path(folder, name).read_text() for name in ("leaf.key", "leaf.pem", "root.pem")))
    settings = {"secureClientPort": free_port(), "ssl.keyStore.location": f"{folder}/keys.pem", "ssl.trustStore.location": f"{folder}/root.pem"}
    with Server(f"{folder}/server", settings=settings, admin=True) as server:
        eventually(lambda: ("certificate expires soon" if is_overdue else "certificate is valid") in server.log(), server.log)
        status = json.loads(run(folder, ZOOID, "status", server.connect_string, "--json", check=False).stdout)
        assert any("certificate" in it["text"] for it in status["warnings"]) == is_overdue, status
        assert re.search(rf'certificate_renewal_overdue{{key="clients",?}} {is_overdue:d}', server.request("GET", "/metrics").text)
    assert ("renewal is overdue" in run(folder, ZOOID, "tls", "check", "keys.pem").stdout) == is_overdue
