"""The continuous backup follows the majority while a deposed leader still serves its writer."""

import pytest
from harness import network
from harness.expect import eventually
from storage.backup.test_continuity import Backup, report, write

from .cluster import SETTINGS, create_cluster

pytestmark = [pytest.mark.namespaces, pytest.mark.full]


def test_a_writer_that_is_cut_off_with_its_leader_starts_no_timeline(folder):
    network.prepare()
    network.create_bridge()
    backup = Backup(folder)
    with create_cluster("zzzzz", folder, {**SETTINGS, **backup.settings, "fastFailover": "false"}, tmpfs=False) as cluster:
        ensemble = cluster.ensemble
        writer, *majority, leader = ensemble.members
        for member in (writer, leader):
            member.settings["syncLimit"] = 600
        assert ensemble.begin() is leader
        backup.begin(*ensemble.members)
        assert report(writer)["writes"]
        cluster.network.split([writer.sid, leader.sid])
        zxid = write(eventually(lambda: cluster.leader_among(majority), "the majority elects a leader"), "/later")
        backup.reaches(zxid)
        since = writer.log_size()
        # Five such waits exceed the 15 s for which a checkpoint of a later epoch may stay ahead.
        eventually(lambda: writer.log(since).count("waiting for a quorum") >= 5 or "a clone" in writer.log(), "the writer waits", 90)
        assert writer.mode() == "follower" and "a clone" not in writer.log() + leader.log()
        backup.require_whole()
