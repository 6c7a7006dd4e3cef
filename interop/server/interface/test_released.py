"""One test for each file in released/. `-k rust/zooid_client` selects one."""

import re
from pathlib import Path

import pytest
from harness.expect import note, require

from .area import RELEASED, REPO
from .areas import areas
from .rust_api import Workspace, parse_facts

# Creating an area starts nothing. A file without an area and an area without a file both fail.
NAMES = [area.name for area in areas(RELEASED, Workspace(RELEASED), is_recording=False)]
NAMES += sorted({str(file.relative_to(RELEASED).with_suffix("")) for file in RELEASED.rglob("*.txt")} - set(NAMES))


@pytest.fixture(scope="module")
def workspace(module_folder):
    return Workspace(Path(module_folder))


@pytest.fixture(scope="module")
def rust_facts(workspace):
    """pytest caches a fixture's error, so a failure of rustdoc is not repeated for each library."""
    return workspace.found


@pytest.fixture(scope="module")
def known(module_folder, workspace):
    return {area.name: area for area in areas(Path(module_folder), workspace, is_recording=False)}


@pytest.mark.parametrize("name", NAMES)
def test_released(known, name, request):
    if name.startswith("rust/"):
        request.getfixturevalue("rust_facts")
    require(name in known, f"no check reads {RELEASED / name}.txt")
    note(f"{name}: {known[name].check()}")


def test_rust_additions_are_recorded(workspace, rust_facts):
    note(workspace.check_additions())


def test_rust_exceptions_are_broken_and_documented(workspace, rust_facts):
    page, facts = (REPO / "docs/reference/rust-compatibility.md").read_text(), set()
    for group in RELEASED.with_name("exceptions.txt").read_text().split("\n\n"):
        match = re.fullmatch(r"# \w+: (.+)\n((?s:.+))", group)
        require(match, f"expected `# RELEASE: reason`, and then facts: {group}")
        require(match[1] in page, f"docs/reference/rust-compatibility.md lacks the reason: {match[1]}")
        facts |= parse_facts(match[2])
    holding = sorted(facts - workspace.broken(facts))
    require(not holding, "\n".join(["these facts hold again. Move them from exceptions.txt to released/:", *holding]))
    note(f"{len(facts)} exceptions")
