"""One test for each file in released/. `-k metrics` selects one."""

from pathlib import Path

import pytest
from harness.expect import note, require

from .area import RELEASED
from .areas import areas

# Creating an area starts nothing. A file without an area and an area without a file both fail.
NAMES = [area.name for area in areas(RELEASED)]
NAMES += sorted({file.stem for file in RELEASED.glob("*.txt")} - set(NAMES))


@pytest.fixture(scope="module")
def known(module_folder):
    return {area.name: area for area in areas(Path(module_folder))}


@pytest.mark.parametrize("name", NAMES)
def test_released(known, name):
    require(name in known, f"no check reads {RELEASED / name}.txt")
    note(f"{name}: {known[name].check()}")
