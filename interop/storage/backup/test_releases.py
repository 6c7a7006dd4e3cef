"""Members of this release and of the last one share a continuous backup without a gap, and with one writer.

`ZOOID_RELEASED=BINARY interop/run backup -m slow -k release` runs these tests."""

import functools
import json
import os
import subprocess

import pytest
from harness.ensemble import Ensemble
from harness.expect import eventually
from harness.server import ZOOID

from .storage import replace_environment
from .test_buckets import bucket, forbid_overwriting
from .test_continuity import report, write


@pytest.mark.slow
@pytest.mark.parametrize("is_immutable", [False, True], ids=["ordinary", "immutable"])
def test_a_rolling_upgrade_and_a_rollback_to_the_last_release_keep_one_writer(folder, is_immutable):
    released, zxids = os.environ["ZOOID_RELEASED"], []
    with bucket(folder) as (storage, door, place):
        if is_immutable:
            door.policy = functools.partial(forbid_overwriting, storage)
        ensemble = Ensemble("zzz", f"{folder}/members", {"backup.location": place.place, "backup.intervalInSeconds": 1, "snapCount": 10})
        for member in ensemble.members:
            member.binary = released
            replace_environment(member, place.env)

        def writers():
            return [it for it in ensemble.members if report(it)["writes"]]

        def run(binary, *words):
            return subprocess.run([binary, "backup", *words, "--backup", place.place], env=place.env, capture_output=True, text=True, check=False)

        def archive_a_write():
            zxids.append(write(ensemble.wait_ready(), f"/{len(zxids)}"))
            eventually(lambda: [int(it["mark"]["zxid"], 16) >= zxids[-1] for it in json.loads(run(ZOOID, "list", "--json").stdout or "{}")
                                .get("timelines", []) if it["mark"] and it["restorable"]] == [True], "the write is archived")
            eventually(lambda: len(writers()) == 1, writers)

        def switch(member, binary, is_purged=False):
            member.stop()
            if is_purged:
                member.purge()
            member.binary = binary
            member.start_as_configured()
            archive_a_write()

        with ensemble:
            archive_a_write()
            for member in ensemble.members:
                switch(member, ZOOID)
            # The member that is rolled back first then has a log to purge.
            for number in range(15):
                write(ensemble.members[0], f"/stale-{number}")
            archive_a_write()
            first, *others = sorted(ensemble.members, key=lambda it: report(it)["writes"])
            switch(first, released, is_purged=True)
            for member in others:
                switch(member, released)
            assert [report(it)["gap_age_seconds"] for it in ensemble.members] == [None] * 3
        for binary in (ZOOID, released):
            assert [it["gaps"] for it in json.loads(run(binary, "list", "--json").stdout)["timelines"]] == [[]]
            assert run(binary, "verify").returncode == 0
