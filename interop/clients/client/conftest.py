"""Collects the projects outside the checkout only on request, and then the checks only for named releases."""

from pathlib import Path

import pytest


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    words = set(config.getoption("program_arg"))
    ignored = {"test_outside.py": "outside" not in words, "test_library.py": words == {"outside"}}
    return ignored.get(collection_path.name) or None
