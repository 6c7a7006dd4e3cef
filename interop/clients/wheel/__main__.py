"""Runs pytest on this suite and python/tests, with the interpreter that has the wheel."""

import os
import sys

from harness.server import INTEROP_OUT, REPO

PYTHON = f"{INTEROP_OUT}/wheel/venv/bin/python"
OPTIONS = [
    *("-c", f"{REPO}/interop/pytest.ini", "--rootdir", REPO, "-o", "pythonpath=."),
    *("-o", "addopts=-p harness.plugin -p no:cacheprovider --strict-markers --tb=short -qq -rN -m 'not slow'"),
]

# The tests and their child processes must find the package's plugin through its entry point, and nothing of the suites.
del os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"], os.environ["PYTHONPATH"]
os.execv(PYTHON, [PYTHON, "-m", "pytest", *OPTIONS, os.path.dirname(__file__), f"{REPO}/python/tests", *sys.argv[1:]])
