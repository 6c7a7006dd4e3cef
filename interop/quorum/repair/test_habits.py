"""What an operator may do to the files of Apache ZooKeeper also works with Zooid."""

import re
import shutil
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.server import Server

from . import faults
from .cluster import Cluster, count, fill, separate_logs, succeed

RECONFIG = {"reconfigEnabled": "true", "standaloneEnabled": "false"}


def test_an_edit_of_the_dynamic_file_can_be_undone(folder):
    def restart_with(role):
        cluster.stop()
        for member in cluster.members:
            file = Path(re.findall(r"dynamicConfigFile=(.*)", Path(member.config).read_text())[0])
            file.write_text(re.sub(r"(server\.3=.*):(participant|observer)", rf"\1:{role}", file.read_text()))
            member.start_as_configured()
        return cluster.members[2].wait_ready().mode()

    cluster = Cluster(folder, settings=RECONFIG)
    fill(cluster.begin(), "/app", 5)
    assert restart_with("observer") == "observer"
    assert restart_with("participant") in ("follower", "leader")
    cluster.require_nodes(app=5)
