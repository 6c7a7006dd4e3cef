"""A scenario in which a member writes the backup."""

import pytest

from .play import play

pytestmark = pytest.mark.namespaces


def test_clone_wipe_and_switchover_with_continuous_backup(folder):
    """Only three steps, because each waits for the writer's lease."""
    play(folder, 1, "pinned", ["clone", "wipe and restore", "switchover"])
