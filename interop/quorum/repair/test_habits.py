"""What an operator may do to the files of Apache ZooKeeper also works with Zooid."""

import re
import shutil
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.hosts.profile import WRITABLE
from harness.server import Server

from . import faults
from .cluster import also_plain, count, fill, separate_logs, succeed

pytestmark = pytest.mark.namespaces


@pytest.mark.full
def test_an_edit_of_the_dynamic_file_can_be_undone(deploy):
    def restart_with(role):
        cluster.stop()
        for member in cluster.members:
            file = Path(re.findall(r"dynamicConfigFile=(.*)", Path(member.config).read_text())[0])
            file.write_text(re.sub(r"(server\.3=.*):(participant|observer)", rf"\1:{role}", file.read_text()))
            member.start_as_configured()
        return cluster.members[2].wait_ready().mode()

    cluster = deploy(profile=WRITABLE)
    fill(cluster.begin(), "/app", 5)
    assert restart_with("observer") == "observer"
    assert restart_with("participant") in ("follower", "leader")
    cluster.require_nodes(app=5)


@pytest.mark.parametrize("sources", ["one", pytest.param("each", marks=pytest.mark.full)])
def test_a_file_backup_of_running_members_serves(cluster, folder, sources):
    def copy(pattern):
        for member in cluster.members:
            source = cluster.members[0] if sources == "one" else member
            for file in faults.directory(source).glob(pattern):
                faults.copy(file, Path(folder, f"backup-{member.sid}"))

    for member in cluster.members:
        Path(folder, f"backup-{member.sid}").mkdir()
    leader = cluster.begin()
    fill(leader, "/app", 5)
    cluster.wait_in_sync()
    copy("[!z]*")
    fill(leader, "/late", 5)
    zxid = leader.zxid()
    eventually(lambda: all(faults.has_recorded(member, zxid) for member in cluster.members), "the records have the last write")
    copy("z*")
    cluster.stop()
    for member in cluster.members:
        shutil.rmtree(faults.directory(member))
        shutil.copytree(Path(folder, f"backup-{member.sid}"), faults.directory(member))
    cluster.serve()
    cluster.require_nodes(app=5, late=0)
    cluster.wait_for_finding("may have been lost")

    cluster.stop()
    for member in cluster.members:
        shutil.rmtree(faults.directory(member))
        shutil.copytree(Path(folder, f"backup-{member.sid}"), faults.directory(member), ignore=shutil.ignore_patterns("log.*"))
    cluster.start()
    cluster.wait_for_finding("no voter has the committed writes")


@pytest.mark.parametrize("was_probed", [True, False])
def test_logs_can_move_into_the_directories_of_a_new_server(folder, was_probed):
    old, new = Server(f"{folder}/old", "z"), Server(f"{folder}/new", "z")
    separate_logs(new)
    with old:
        fill(old, "/app", 5)
        old.stop()
    with new:
        if was_probed:
            count(new, "/")
        new.stop()
    shutil.copytree(old.data, new.data, dirs_exist_ok=True)
    for log in list(Path(new.data).glob("version-2/log.*")):
        log.replace(Path(new.settings["dataLogDir"], "version-2", log.name))
    with new:
        assert count(new, "/app") == 5


@also_plain
@pytest.mark.full
def test_a_removal_takes_effect_after_a_wipe_of_all_members(deploy):
    cluster = deploy("zzzz")
    cluster.begin()
    # The membership gets its version in a later epoch than the first.
    for _ in range(2):
        cluster.stop()
        cluster.serve()
    first, _, third, fourth = cluster.members
    cluster.zooid("member", "remove", "4")
    fourth.stop()
    cluster.stop()
    for member in cluster.members:
        shutil.rmtree(faults.directory(member))
    cluster.found(*cluster.members[:3])
    succeed("member", "remove", "3", "-c", first.config, on=first)
    third.stop()
    cluster.wait_for_finding("a single failure loses the quorum", first)
