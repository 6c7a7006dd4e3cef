"""Runs kazoo's own tests, which take several minutes: `interop/run python upstream [PYTEST-OPTION...]`.

They are unmodified, so kazoo's harness starts their servers. The Kerberos tests skip themselves."""

import os
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

from harness.server import AGAINST_JAVA, INTEROP_OUT, ORACLE

FILES = Path(__file__).with_suffix("")
VENV = Path(INTEROP_OUT, "python-upstream")


def install() -> None:
    requirements, stamp = FILES / "requirements.txt", VENV / "requirements.txt"
    if not stamp.exists() or stamp.read_text() != requirements.read_text():
        venv.create(VENV, clear=True, symlinks=True, with_pip=True)
        subprocess.run([VENV / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", requirements], check=True)
        stamp.write_text(requirements.read_text())


def main() -> int:
    install()
    # CI enables the test that compares the server's version with ZOOKEEPER_VERSION.
    env = os.environ | {"CI": "true", "ZOOKEEPER_VERSION": "3.9.5", "ZOOKEEPER_CLASSPATH": f"{ORACLE}/*"}
    # These tests have their own environment and plugins.
    del env["PYTEST_DISABLE_PLUGIN_AUTOLOAD"], env["PYTHONPATH"]
    if not AGAINST_JAVA:
        env["PATH"] = f"{FILES}:{env['PATH']}"
    # The tests use fixed ports, so they get their own network namespace. The PID namespace ends every server with them.
    command = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"]
    command += ["bash", "-c", 'ip link set lo up && "$@"; exit', "-", f"{VENV}/bin/python", "-m", "pytest"]
    command += ["--pyargs", "kazoo.tests", "-p", "no:cacheprovider", "--timeout", "300", "-ra", *sys.argv[1:]]
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.call(command, cwd=folder, env=env | {"TMPDIR": folder})


if __name__ == "__main__":
    sys.exit(main())
