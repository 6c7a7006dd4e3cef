"""Scenarios in which a member writes the backup."""

import pytest

from harness.expect import eventually
from harness.hosts.profile import PLAIN

from .archive import Archive
from .play import play
from .scenario import DAY_S, HOUR_S
from .sites import Site, backup_age_s, session

pytestmark = pytest.mark.namespaces


def test_clone_wipe_and_switchover_with_continuous_backup(folder):
    """Only three steps, because each waits for the writer's lease."""
    play(folder, 1, "pinned", ["clone", "wipe and restore", "switchover"])


def test_a_checkpoint_from_the_future_does_not_count_as_current(folder):
    """It would hide every failure of the backup until that time has come."""
    site = Site(f"{folder}/a", Archive(folder, "pinned").settings(), PLAIN)
    writer, standby, _ = site.members

    def restart_writer(clock_offset_s):
        writer.stop()
        site.clock_offset_s = clock_offset_s
        site.boot()

    try:
        site.ensemble.begin()
        with session(writer):
            pass
        eventually(lambda: backup_age_s(standby) < HOUR_S, "the standby reports a current backup")
        restart_writer(DAY_S)
        eventually(lambda: backup_age_s(writer) < HOUR_S < backup_age_s(standby), "only the writer reports a current backup")
        restart_writer(0)
        eventually(lambda: backup_age_s(standby) < HOUR_S, "the standby reports a current backup again")
    finally:
        site.ensemble.end()
