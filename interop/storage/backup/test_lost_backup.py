"""`status` reports the period whose objects have disappeared from a continuous backup, until they return."""

import os
import shutil

import pytest
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.plugin import full

from .test_continuity import Backup, report, status, write


def swap(ensemble, place, away, source=None):
    """Replaces the directory at `place`, as a mount does, at one moment for all members."""
    for member in ensemble.members:
        member.pause()
    os.rename(place, away)
    if source:
        os.rename(source, place)
    for member in ensemble.members:
        member.resume()


def has_gap(member):
    """Reads the alert's metric."""
    [line] = (it for it in member.request("GET", "/metrics").text.splitlines() if it.startswith("backup_gap_end_timestamp_seconds"))
    return float(line.split()[1]) > 0


@pytest.mark.parametrize("is_idle", [True, full(False)], ids=["idle", "busy"])
def test_a_lost_backup_is_a_gap_until_it_is_mounted_again(folder, is_idle):
    backup = Backup(folder)
    ensemble = Ensemble("zzz", f"{folder}/members", backup.settings)
    for member in ensemble.members:
        member.admin = True
    with ensemble:
        one = ensemble.members[0]
        backup.begin(*ensemble.members)
        before = write(one, "/before")
        backup.reaches(before + 1)

        def warns():
            return [it["text"] for it in status(*ensemble.members)["warnings"] if it["about"] == "backup"]

        swap(ensemble, backup.place, f"{folder}/volume")
        unmounted = before if is_idle else write(one, "/unmounted")
        eventually(lambda: all(map(has_gap, ensemble.members)), "all members report the loss")
        backup.reaches("latest")
        eventually(lambda: all(report(it)["unknown_seconds"] is None for it in ensemble.members), "all members see the new snapshot")
        assert ["gap" in it for it in warns()] == [True]

        swap(ensemble, backup.place, f"{folder}/mount point", f"{folder}/volume")
        shutil.rmtree(f"{folder}/mount point")
        eventually(lambda: not any(map(has_gap, ensemble.members)) and not warns(), warns)
        backup.reaches(before)
        backup.reaches(unmounted)
        backup.require_whole()
        backup.run("backup", "verify")
