"""The wheels install and run outside the checkout, without Rust and without a package index."""

import base64
import csv
import hashlib
import os
import sys
import zipfile
from email import message_from_bytes
from pathlib import Path

import pytest

from harness.server import INTEROP_OUT, Server

from .dist import DIST, zooid_only
from .machine import run

pytestmark = zooid_only

CPU = os.uname().machine
LAUNCHERS = Path(INTEROP_OUT, "packages/launchers/bin")


def find_wheel(artifacts, distribution):
    (wheel,) = Path(artifacts).glob(f"{distribution}-*_{CPU}.whl")
    return wheel


@pytest.fixture
def wheel(artifacts):
    return find_wheel(artifacts, "zooid_bin")


@pytest.fixture
def as_user(folder):
    """Runs a command in an empty home directory. Its `PATH` has neither Cargo nor Zooid."""
    tools = Path(folder, "tools")
    tools.mkdir()
    environment = {
        "HOME": folder,
        "PATH": str(tools),
        "PIP_NO_INDEX": "1",
        "UV_OFFLINE": "1",
        "UV_PYTHON": sys.executable,
    }
    return lambda *command: run([str(word) for word in command], cwd=folder, env=environment)


def install(as_user, folder, *wheels):
    """Installs wheels into a new virtual environment, and returns its `bin` directory."""
    as_user(sys.executable, "-m", "venv", "--without-pip", "venv")
    as_user(LAUNCHERS / "pip", "--python", "venv/bin/python", "install", *wheels)
    return Path(folder, "venv/bin")


def test_binary_wheel_is_consistent(artifacts, wheel):
    checksum = hashlib.sha256(wheel.read_bytes()).hexdigest()
    assert f"{checksum}  {wheel.name}\n" in Path(artifacts, "SHA256SUMS").read_text()
    with zipfile.ZipFile(wheel) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    distribution, version, python, abi, platforms = wheel.stem.split("-")
    info = f"{distribution}-{version}.dist-info"

    tags = message_from_bytes(files[f"{info}/WHEEL"]).get_all("Tag")
    assert tags == [f"{python}-{abi}-{platform}" for platform in platforms.split(".")]
    assert f"{distribution}-{version}.data/data/share/doc/zooid/LICENSE" in files

    record = csv.reader(files.pop(f"{info}/RECORD").decode().splitlines())
    expected = [[f"{info}/RECORD", "", ""]]
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        expected.append([name, f"sha256={digest}", str(len(data))])
    assert sorted(record) == sorted(expected)


def test_pip_installs_a_working_server(as_user, folder, wheel):
    scripts = install(as_user, folder, wheel)
    server = Server(os.path.join(folder, "server"))
    server.binary = str(scripts / "zooid")
    with server:
        as_user(scripts / "zooid", "cli", "-server", server.connect_string, "create", "/wheel", "installed")
        assert server.read("/wheel") == b"installed"
    assert "--kafka" in as_user(scripts / "zooid", "link", "to-kafka", "--help")

    is_static = "INTERP" not in run(["readelf", "--wide", "--program-headers", server.binary])
    portable = f"manylinux2014_{CPU}.manylinux_2_17_{CPU}.musllinux_1_1_{CPU}"
    assert wheel.stem.split("-")[-1] == (portable if is_static else f"linux_{CPU}")


@pytest.mark.parametrize("launcher", ["uvx --from", "pipx run --spec"], ids=["uvx", "pipx"])
@pytest.mark.full
def test_launcher_runs_the_binary(as_user, wheel, server, launcher):
    program, *options = launcher.split()
    command = ["zooid", "cli", "-server", server.connect_string, "create", "/launcher", program]
    as_user(LAUNCHERS / program, *options, wheel, *command)
    assert server.read("/launcher") == program.encode()


# `dist --binary` does not compile the Python package.
if DIST:

    def test_library_wheel_installs_beside_the_binaries(artifacts, as_user, folder, wheel, server):
        library = find_wheel(artifacts, "zooid")
        assert f"manylinux_2_17_{CPU}" in library.name
        scripts = install(as_user, folder, library, wheel)
        program = "import sys, zooid\nwith zooid.Client(sys.argv[1]) as client: client.create('/library', 'installed')"
        as_user(scripts / "python", "-c", program, server.connect_string)
        assert "installed" in as_user(scripts / "zooid", "cli", "-server", server.connect_string, "get", "/library")
