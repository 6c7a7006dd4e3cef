"""The rounds of the continuous backup cost as much in an archive of a year as in one of a day."""

import contextlib
import json
import statistics
from pathlib import Path

import pytest
from harness import wire
from harness.ensemble import Ensemble
from harness.expect import eventually, note
from storage.capacity.test_memory_limit import resident_mib

from .aged_bucket import LOCATION, AgedBucket, environment
from .storage import replace_environment
from .test_continuity import status, write, zooid
from .tool import Place


@contextlib.contextmanager
def archiving(folder, days, **settings):
    """A sole voter, whose transactions follow the aged ones."""
    bucket = AgedBucket(("127.0.0.1", 0), days)
    settings |= {"backup.location": LOCATION, "backup.intervalInSeconds": 1, "standaloneEnabled": "false"}
    ensemble = Ensemble("z", folder, settings)
    [server] = ensemble.members
    server.admin = True
    replace_environment(server, environment(*bucket.server_address))
    with bucket, ensemble:
        write(server, "/first")
        eventually(lambda: status(server)["backup"]["state"] == "restorable", server.log_tail)
        yield bucket, ensemble, server
        bucket.shutdown()


def cost_of_a_restart(folder, days, rounds):
    """Counts from the start of a process, which knows nothing of the archive. It ends before the first retention pass."""
    with archiving(f"{folder}/{days}", days) as (bucket, ensemble, server):
        server.stop()
        bucket.counts.clear()
        bucket.rounds_s.clear()
        ensemble.start(server)
        client = ensemble.wait_ready().client()
        eventually(lambda: client.call(wire.SET, wire.set_data("/first", b"x")) and len(bucket.rounds_s) >= rounds, server.log_tail)
        cost = {**bucket.counts, "MiB": resident_mib(server)}
        note(f"{days} days: {cost}, {statistics.median(bucket.rounds_s) * 1000:.1f} ms per round")
        return cost


@pytest.mark.parametrize("rounds", [pytest.param(12, marks=pytest.mark.full), pytest.param(50, marks=pytest.mark.slow)])
def test_a_round_does_not_grow_with_the_archive(folder, rounds):
    day, year = (cost_of_a_restart(folder, days, rounds) for days in (1, 365))
    assert all(0 < year[name] <= 1.2 * day[name] for name in ("requests", "names", "MiB")), (day, year)


def snapshots(server):
    return [int(path.suffix[1:], 16) for path in Path(server.data).glob("version-2/snapshot.*") if len(path.suffixes) == 1]


def test_a_stream_that_resumes_before_the_local_log_lists_no_old_objects(folder):
    with archiving(folder, 10, snapCount=50) as (bucket, ensemble, server):
        cursor, last = write(server, "/second"), write(server, "/third")
        eventually(lambda: any(int(name.split(".")[2][17:], 16) >= last for name in list(bucket.objects) if "/log." in name), server.log_tail)
        client = server.client()
        eventually(lambda: client.call(wire.SET, wire.set_data("/first", b"x")) and max(snapshots(server)) > last, server.log_tail)
        ensemble.restart_all(purged=True)
        assert min(snapshots(server)) > cursor
        bucket.counts.clear()
        url = f"http://{server.host}:{server.admin_port}"
        done = zooid("changes", "--server", url, "--from", hex(cursor), "--no-follow")
        assert "/third" in done.stdout and "/second" not in done.stdout, done
        assert 0 < bucket.counts["names"] < 100, (bucket.counts, list(bucket.objects))


def test_a_restore_and_its_preview_list_no_old_objects(folder):
    with archiving(folder, 10) as (bucket, _, server):
        zxid = write(server, "/second")
        eventually(lambda: any(int(name.split(".")[2][17:], 16) >= zxid for name in list(bucket.objects) if "/log." in name), server.log_tail)
        bucket.counts.clear()
        assert server.request("GET", f"/v1/backups?zxid={zxid:#x}").status == 200
        place = Place(LOCATION, environment(*bucket.server_address))
        place.run("restore", "--at", hex(zxid), "--data-dir", f"{folder}/restored")
        place.run("restore", "--into", server.connect_string, "--dry-run")
        assert 0 < bucket.counts["names"] < 200, bucket.counts


@pytest.mark.full
def test_the_backup_page_lists_old_objects_only_once(folder):
    with archiving(folder, 3) as (bucket, _, server):
        def end_ms():
            return json.loads(server.request("GET", "/v1/backups").text)["to_ms"]

        first = end_ms()
        bucket.counts.clear()
        eventually(lambda: end_ms() > first, "the page is refreshed")
        assert bucket.counts["names"] < 200, bucket.counts


def test_status_keeps_the_age_of_the_backup_during_an_outage(folder):
    with archiving(folder, 1) as (bucket, _, server):
        with bucket.failing("403"):
            eventually(lambda: status(server)["backup"]["error"], "the error is reported")
            told = status(server)
            assert told["backup"]["state"] == "restorable" and told["backup"]["restorable_age_seconds"] < 120
            assert "permission denied" in told["backup"]["error"]
        eventually(lambda: not status(server)["backup"]["error"], "the error clears")
