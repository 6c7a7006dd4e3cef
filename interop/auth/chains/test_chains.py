"""Zooid refuses every chain that Java refuses, and accepts the others except for those in STRICTER."""

import re
import subprocess

import pytest

from harness.server import INTEROP_OUT, ORACLE, QUICK

from .matrix import FAMILIES
from .x509 import pem

JAVA = ["java", "-Xmx256m", QUICK, "-cp", f"{INTEROP_OUT}/chains/classes:{ORACLE}/*", "org.apache.zookeeper.common.VerifyChains"]
ZOOID = [f"{INTEROP_OUT}/chains/verify_chains"]

STRICTER = {
    "fields": ["^(leaf|middle): sha1", "^trusted leaf: (expired|not yet valid)"],
    "extensions": [
        "^trusted leaf: extendedKeyUsage (client,.* server|server,.* client|uuid)",
        # Java ignores these, and with them the restriction that the CA intended.
        "malformed (extendedKeyUsage|subjectAltName|nameConstraints), critical=False",
        "duplicate subjectAltName",
        "policies repeated, critical=True",
    ],
    "name_constraints": [
        # Each of these has a name that the constraints forbid.
        r"^root: (DNS:(?!zk1)|CN=(?!zk1).* as server)",
        r"^wildcard CN outside as server",
        r"-DNS:zk1.team.example: CN=\*.team.example, (version 1|no names as server)",
        r"^.DNS:.*: CN=([\d.]+|Ann B. Smith|a_b.corp.example), version 1",
        r"^\+EMAIL:team.example: E=a@corp.example",
        r"^-DN:O=acme: .* of type (22|30)",
        # This host name is a BMPString.
        r"CN=localhost.* of type 30, no names as server",
    ],
    "revocation": ["^trusted leaf: revoked"],
}
"""Patterns for the cases that only Java accepts. docs/reference/certificates.md lists them."""

JDK_CRASH = re.compile(r"IP:.*java\.lang\.(NullPointer|ArrayIndexOutOfBounds)Exception")
"""The JDK reaches no verdict if two CAs have name constraints, and these mix IPv4 and IPv6."""


def write_cases(folder):
    """Returns the family and title of each verdict, and the input of the validators."""
    files, titles, lines = {}, [], []

    def file(label, items):
        text = pem(label, (item.der() for item in items))
        if text not in files:
            files[text] = folder / f"{len(files)}.pem"
            files[text].write_text(text)
        return str(files[text])

    for family in FAMILIES:
        for case in family():
            crls = [file("X509 CRL", case.crls)] if case.crls else []
            lines.append("\t".join([case.host, file("CERTIFICATE", case.chain), file("CERTIFICATE", case.trust), *crls]))
            titles += [(family.__name__, f"{case.name} as {role}") for role in ("client", "server")]
    return titles, "\n".join(lines)


def verdicts(command, lines):
    output = subprocess.run(command, input=lines, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout
    return re.split("[\t\n]", output.strip())


@pytest.fixture(scope="module")
def all_results(tmp_path_factory):
    titles, lines = write_cases(tmp_path_factory.mktemp("chains"))
    return list(zip(titles, verdicts(JAVA, lines), verdicts(ZOOID, lines), strict=True))


@pytest.fixture(params=[family.__name__ for family in FAMILIES])
def family(request):
    return request.param


@pytest.fixture
def results(all_results, family):
    found = [(title, java, zooid) for (of, title), java, zooid in all_results if of == family]
    assert {java == "ok" for _, java, _ in found} == {True, False}, "the family needs valid and invalid chains"
    return found


def test_refuses_what_java_refuses(results):
    wrong = [f"{title}: {java}" for title, java, zooid in results if zooid == "ok" != java]
    wrong = [line for line in wrong if not (": then " in line and JDK_CRASH.search(line))]
    assert not wrong, "\n".join(wrong)


def test_accepts_what_java_accepts(results, family):
    refused = {title: zooid for title, java, zooid in results if java == "ok" != zooid}
    patterns = STRICTER.get(family, [])
    wrong = [f"{title}: {zooid}" for title, zooid in refused.items() if not any(re.search(one, title) for one in patterns)]
    assert not wrong, "\n".join(wrong)
    relaxed = [one for one in patterns if not any(re.search(one, title) and zooid != "ok" for title, _, zooid in results)]
    assert not relaxed, "no longer refused"
