"""Every release since 0.1.4 has a record that only its own binary has written."""

import re
import tomllib
from pathlib import Path

import pytest

from harness.expect import Failure, same
from harness.server import REPO

from . import scenario

CURRENT = tomllib.loads(Path(REPO, "Cargo.toml").read_text())["workspace"]["package"]["version"]
# The newest section comes first. The current version is recorded after its release.
SECTIONS = re.findall(r"^## (\d\S+)", Path(REPO, "CHANGELOG.md").read_text(), re.M)
RELEASES = set(SECTIONS[: SECTIONS.index("0.1.4") + 1]) - {CURRENT}
assert RELEASES


@pytest.mark.parametrize("version", sorted(RELEASES))
def test_the_record_is_unchanged(version):
    release = scenario.RELEASED / version
    changed = scenario.current_checksums(release) ^ scenario.recorded_checksums(release)
    same({line.split()[1] for line in changed}, set(), f"files that were not recorded with {version}")


def test_an_exception_names_its_step_and_the_wrong_result():
    scenarios = {"1/a": scenario.parse("$ zooid session list\n  exit: 0\n")}
    line = "1/a :: zooid session list :: exit: 0 :: 1 :: "
    for wrong in (line, line.replace("list", "ls") + "it listed none", line.replace("exit: 0", "exit: 2") + "it listed none"):
        pytest.raises(Failure, scenario.apply_exceptions, scenarios, wrong)
    scenario.apply_exceptions(scenarios, line + "it listed none")
    assert scenarios["1/a"][0].value("exit") == "1"
