"""The plugin reports every outcome, also from xdist workers and namespaces."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from harness.ensemble import Ensemble
from harness.expect import Failure

INTEROP = Path(__file__).parents[2]

OUTCOMES = """
import pytest
def test_passes(): pass
def test_fails(): assert 1 == 2
def test_skips(): pytest.skip("no tool")
@pytest.mark.slow
def test_slow(): assert False
"""
ISOLATED = "import os, pytest\npytestmark = pytest.mark.namespaces\ndef test_isolated(): assert os.getpid() == 1\n"


def run(folder, *options, **files):
    shutil.copy(INTEROP / "pytest.ini", folder)
    for name, text in files.items():
        Path(folder, f"{name}.py").write_text(text)
    command = [sys.executable, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300)
    lines = [re.sub(r" \([\d.]+ s\)$", "", line) for line in done.stdout.splitlines()]
    return done.returncode, lines


@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["serial", "xdist"])
@pytest.mark.parametrize("isolated", [False, pytest.param(True, marks=pytest.mark.root)], ids=["host", "namespaces"])
def test_each_outcome_has_a_line(folder, options, isolated):
    plain = "def test_plain(): pass"
    code, lines = run(folder, *options, test_a=plain, test_b=ISOLATED * isolated + OUTCOMES, test_c=plain)
    assert (code, lines[-1]) == (1, f"{3 + isolated} passed, 1 failed")
    assert {"ok passes", "skip skips: no tool"} <= set(lines)
    assert any(line.startswith("FAIL fails: AssertionError: assert 1 == 2 at test_b.py:") for line in lines)


@pytest.mark.parametrize("isolated", [False, pytest.param(True, marks=pytest.mark.root)], ids=["host", "namespaces"])
def test_a_sample_omits_only_what_is_marked(folder, isolated):
    text = ISOLATED * isolated + """
import pytest
from harness.plugin import full, on
@pytest.fixture
def ensemble(): pass
@on("z", full("zz"))
def test_layout(ensemble): pass
def test_sampled(sampled): pytest.skip(str(sampled))
@pytest.mark.full
def test_long(): pass
"""
    sample, everything = (set(run(folder, *options, test_a=text)[1][:-1]) for options in (["--sample"], []))
    assert sample - {"ok isolated", ""} == {"ok layout[z]", "skip sampled: True"}
    assert everything - sample == {"ok layout[zz]", "ok long", "skip sampled: False"}


@pytest.mark.root
def test_a_child_that_exits_fails_its_remaining_tests(folder):
    code, lines = run(folder, test_a=ISOLATED + "def test_exits(): os._exit(0)\ndef test_later(): pass")
    assert (code, lines[-1]) == (1, "1 passed, 2 failed")


@pytest.mark.parametrize("text", ["", "import missing"], ids=["empty", "broken"])
def test_a_suite_that_tests_nothing_fails(folder, text):
    assert run(folder, test_a=text)[0] != 0


def test_a_failure_shows_logs_and_replaces_the_shared_ensemble(folder):
    text = f"""
from harness.plugin import on
def record(ensemble): print(ensemble.leader().child.pid, file=open({folder!r} + "/pids", "a"))
@on("zzz")
def test_first(ensemble): record(ensemble)
@on("zzz")
def test_second(ensemble): record(ensemble); assert False
@on("zzz")
def test_third(ensemble): record(ensemble)
"""
    _, lines = run(folder, test_a=text)
    assert lines[-1] == "2 passed, 1 failed"
    assert any("the log of " in line for line in lines)
    first, second, third = Path(folder, "pids").read_text().split()
    assert first == second != third
    assert not any(os.path.exists(f"/proc/{pid}") for pid in (first, third))


def test_the_example_of_the_readme_passes(folder):
    example = re.search(r"```python\n(.*?)```", (INTEROP / "README.md").read_text(), re.S)[1]
    code, lines = run(folder, "-m", "not java", test_a=example)
    assert (code, lines[-1]) == (0, "1 passed, 0 failed")


@pytest.mark.parametrize(
    ("words", "environment", "expected"),
    [
        ("-n 2 sesions", {}, "there is no suite 'sesions'"),
        ("workflows wheel", {}, "cargo xtask test wheel"),
        ("workflows", {"SERVER": "jav"}, "SERVER=jav: expected zooid or java"),
        ("workflows", {"REFERENCE": "3.10"}, "REFERENCE=3.10: expected a release"),
        ("workflows -k nothing_has_this_name", {}, "no test matches"),
        ("words", {"ZOOID": "/missing", "SERVER": "zooid"}, "there is no zooid binary at /missing"),
        ("words", {"ZOOID": "relative", "SERVER": "zooid"}, "there is no zooid binary at /"),
    ],
)
def test_a_mistake_is_named(words, environment, expected):
    command = [INTEROP / "run", *words.split()]
    environment = os.environ | {"INTEROP_INSTALLED": words.split()[0]} | environment
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300)
    assert done.returncode != 0 and expected in done.stdout + done.stderr


def test_paths_are_relative_to_the_caller(folder):
    Path(folder, "words").symlink_to(INTEROP / "server/words")
    command = [INTEROP / "run", "--collect-only", "-q", "./words"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0 and "words/test_" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize("variable", ["INTEROP_OUT", "ZOOID", "DIST"])
def test_path_variables_are_relative_to_the_caller(folder, variable):
    command = ["bash", "-c", '. "$0" && cd / && printenv "$1"', INTEROP / "harness/environment.sh", variable]
    value = subprocess.check_output(command, cwd=folder, env=os.environ | {variable: "relative"}, text=True, timeout=30)
    assert Path(value.strip()) == Path(folder, "relative").resolve()


def test_an_ensemble_reports_a_member_that_exits_at_startup(folder):
    ensemble = Ensemble("zzz", folder)
    ensemble.members[0].binary = shutil.which("false")
    ensemble.state = Mock(wraps=ensemble.state)
    try:
        with pytest.raises(Failure, match="z1 exited with 1"):
            ensemble.begin()
        assert not ensemble.state.called, "the failure was noticed only at the timeout"
    finally:
        ensemble.end()


def test_several_suites_can_be_named():
    command = [INTEROP / "run", "selftest", "words", "--collect-only", "-k", "test"]
    listed = subprocess.run(command, capture_output=True, text=True, timeout=300, check=True).stdout
    assert "harness/selftest/" in listed and "server/words/" in listed
