"""A copy of a production data directory serves under the names that its own hosts have configured."""

import re
import shutil

import pytest

from harness.expect import eventually, same
from harness.hosts.deployment import CONFIG
from harness.hosts.profile import REFERENCE, Profile

from .test_members import invite, wait_for_voters

pytestmark = [pytest.mark.namespaces, pytest.mark.full]

WITHOUT_TLS = Profile("without_tls", tls=False)
"""No certificate keeps staging from joining production."""


def remove_database(host):
    shutil.rmtree(host.data / "version-2")


def reset(host):
    host.zooid("reset", "-c", CONFIG)


@pytest.mark.parametrize(
    "profile, clear",
    [(REFERENCE, remove_database), (REFERENCE, reset), (WITHOUT_TLS, remove_database), (WITHOUT_TLS, reset)],
    ids=lambda value: getattr(value, "__name__", str(value)),
)
def test_staging_is_refreshed_twice_from_production(deploy, profile, clear):
    def on_staging(host, *args):
        return host.zooid(*args, "-c", CONFIG, "--server", host.address, check=False).stdout

    def start_staging():
        for host in staging:
            host.start()
        for host in staging:
            eventually(lambda: host.alive() and host.zooid("ready", "-c", CONFIG, check=False).returncode == 0, host.log_tail)

    def stop_staging():
        for host in staging:
            host.stop()

    def refresh(value):
        source.request("set", "/orders", value)
        source.stop()
        for host in staging:
            clear(host)
            shutil.copytree(source.data, host.data, dirs_exist_ok=True, ignore=shutil.ignore_patterns("myid"))
        source.start()
        d.wait_ready()
        start_staging()
        for host in staging:
            same(re.findall(r"server\.\d=(\w+)", on_staging(host, "get", "/zookeeper/config")), ["zk5", "zk6", "zk7"], "the members")
            same(on_staging(host, "get", "/orders"), f"{value}\n", f"the data on {host.name}")
        on_staging(staging[-1], "set", "/orders", "staging")
        same(on_staging(staging[-1], "get", "/orders"), "staging\n", "the data of staging")
        same(source.request("get", "/orders").stdout, f"{value}\n", "the data of production")
        stop_staging()

    d = deploy(spares=4, profile=profile)
    source, staging = d.hosts[1], [d.hosts[sid] for sid in (5, 6, 7)]
    source.request("create", "/orders")
    d.init("staging", staging)
    start_staging()
    stop_staging()
    refresh("first")

    # Production's membership gets a higher version than any that staging has stored.
    d.change_leader()
    d.hosts[4].join(invite(d, "replace", 3, "zk4"))
    wait_for_voters(d, {1, 2, 4})
    d.hosts[3].stop()
    d.wait_ready()
    refresh("second")
