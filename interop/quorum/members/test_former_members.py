"""Hosts that return after the ensemble has replaced them."""

import contextlib
import re
import shlex
import shutil
from pathlib import Path

import pytest

from harness.expect import eventually
from harness.hosts.deployment import CONF, CONFIG, DATA, Deployment

pytestmark = pytest.mark.namespaces


def test_the_old_quorum_serves_no_second_tree_after_a_recovery(bridge, folder):
    with contextlib.closing(Deployment(Path(folder), 5, secure=False)) as d:
        survivor, *lost = (d.hosts[sid] for sid in (1, 2, 3))
        d.zooid("init", "zk1", "zk2", "zk3", "--config-dir", CONF, "--data-dir", DATA)
        for host in survivor, *lost:
            shutil.copytree(d.dir / host.name, host.folder, dirs_exist_ok=True)
            host.start()
        d.wait_ready()
        survivor.stop()
        d.zooid("create", "/abandoned", "--server", "zk2")
        for host in lost:
            host.kill()
        survivor.zooid("recover", "-c", CONFIG, "--lost", "2,3", "--alone", "--yes")
        survivor.start()
        survivor.wait_ready()
        for host in d.hosts[4], d.hosts[5]:
            (command,) = re.findall(r"zooid (serve .*)", survivor.zooid("member", "add", host.name, "-c", CONFIG).stdout)
            host.zooid(*shlex.split(command), "--no-start")
            host.start()
            line = f"server.{host.sid}={host.name}:2888:3888:participant"
            eventually(lambda: line in d.zooid("get", "/zookeeper/config", "--server", "zk1", check=False).stdout, line)

        for host in lost:
            host.start()
        d.wait_ready()
        d.zooid("create", "/lock", "--server", "zk1")
        for host in lost:
            eventually(lambda: "exists" in d.zooid("create", "/lock", "--server", host.name, check=False).stderr, host.log_tail)
            assert host.mode() == "follower" and "abandoned" not in d.zooid("ls", "/", "--server", host.name).stdout
