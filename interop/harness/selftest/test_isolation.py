"""Code that changes networks refuses to run on the host. All its effects are mocked, in case it does not."""

import os
import shutil
import socket
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from harness import namespaces, network, resolver
from harness.expect import Failure

from .test_plugin import INTEROP, run

OPERATIONS = [
    network.prepare,
    network.create_bridge,
    network.firewall,
    network.set_name_servers,
    lambda: network.Network(1),
    lambda: resolver.serve("127.0.0.1", None),
]


@pytest.mark.parametrize("shared_with_host", [None, "net", "mnt"])
def test_networks_are_not_changed_on_the_host(monkeypatch, folder, shared_with_host):
    effect = Mock(side_effect=AssertionError("the guard let the operation through"))
    monkeypatch.setattr(subprocess, "run", effect)
    monkeypatch.setattr(socket, "socket", effect)
    monkeypatch.setattr(network, "ETC_FILES", Path(folder))
    monkeypatch.setenv(namespaces.HOST_NAMESPACES, namespaces.namespace(shared_with_host) if shared_with_host else "")
    for operation in OPERATIONS:
        with pytest.raises(Failure, match="refusing to change the host's network"):
            operation()
    assert not list(Path(folder).iterdir())


@pytest.mark.root
def test_preparation_on_the_host_reaches_the_child_or_fails_its_tests(folder):
    text = """
import pathlib, pytest
from harness.namespaces import namespace, require_isolation, session_folder
def file(config): return pathlib.Path(session_folder(config), "net")
pytestmark = pytest.mark.namespaces(on_host=lambda config: %s)
def test_child(pytestconfig): require_isolation(); assert file(pytestconfig).read_text() != namespace("net")
"""
    code, lines = run(folder, test_a=text % "1 / 0", test_b=text % 'file(config).write_text(namespace("net"))')
    assert (code, lines[-1]) == (1, "1 passed, 1 failed")
    assert any(line.startswith("FAIL child: ZeroDivisionError") for line in lines)


@pytest.mark.root
@pytest.mark.parametrize(("options", "is_isolated"), [([], True), (["--sample"], True), (["-m", "slow or not slow"], False)])
def test_a_suite_has_its_own_ports_unless_it_may_download(folder, options, is_isolated):
    suite = Path(folder, "interop/group/probe")
    suite.mkdir(parents=True)
    for name in ("run", "pytest.ini"):
        shutil.copy(INTEROP / name, suite.parents[1])
    Path(folder, "interop/harness").symlink_to(INTEROP / "harness")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = taken.getsockname()
        body = f"with socket.create_server({address}): socket.create_connection({address}).close()"
        (suite / "test_a.py").write_text(f"import socket\ndef test_binds():\n    {body}")
        command = [Path(folder, "interop/run"), "probe", *options]
        done = subprocess.run(command, env=os.environ | {"PYTEST_ADDOPTS": ""}, capture_output=True, text=True, timeout=300)
    assert ("ok binds" if is_isolated else "Address already in use") in done.stdout, done.stdout + done.stderr
