"""Injects one fault after another into an ensemble under load, and then checks what its clients saw."""

import contextlib
import os
import random

import pytest

from harness import network
from harness.expect import note, require
from harness.plugin import SharedResource, full, java_mark
from harness.server import AGAINST_JAVA, KIND

from . import faults, history
from .clients import Crowd
from .cluster import create_cluster

pytestmark = [pytest.mark.namespaces, *java_mark(KIND)]

FAULTS_PER_ENSEMBLE = 30
"""Long runs replace the ensemble, because its tree and history grow."""


@pytest.fixture(scope="module", autouse=True)
def bridge():
    network.prepare()
    network.create_bridge()


@pytest.fixture(scope="class")
def resource(module_folder):
    """Unlike `shared`, it survives a failure, so that the history of a failed fault is checked."""
    with contextlib.closing(SharedResource(module_folder)) as resource:
        yield resource


def pytest_generate_tests(metafunc):
    if "fault" in metafunc.fixturenames:
        metafunc.parametrize("fault", [full(name) if name in metafunc.cls.FULL_ONLY else name for name in metafunc.cls.FAULTS])


class Scenario:
    """The tests of one ensemble. The first check of the history stops the load, so the faults come first."""

    NAME: str
    MEMBERS: int
    FAULTS: tuple[str, ...]
    FULL_ONLY: tuple[str, ...]
    """The faults that the sample omits, because it has them on another ensemble or has a similar one."""

    @contextlib.contextmanager
    def running(self, folder, seed):
        dice = random.Random(f"{seed} {self.NAME}")
        with create_cluster(KIND * self.MEMBERS, folder, slow_links=self.NAME == "slow") as cluster:
            if cluster.links:
                cluster.links.delay(faults.SLOW_MS, faults.SLOW_MS // 2)
            for member in cluster.ensemble.members:
                cluster.start(member)
            cluster.ensemble.wait_ready()
            scene = faults.Scene(cluster, Crowd(cluster.ensemble, dice.random()), dice)
            scene.crowd.start()
            try:
                # No history is empty, even if no fault is selected.
                scene.go_on(*scene.members, count=5)
                yield scene
            finally:
                with contextlib.suppress(Exception):
                    scene.crowd.end()

    @pytest.fixture
    def scene(self, request, resource):
        return resource("scene", lambda folder: self.running(folder, request.getfixturevalue("seed")))

    def test_fault(self, scene, fault):
        faults.inject(scene, faults.FAULTS[fault])

    def test_sessions_survive(self, scene):
        scene.crowd.end()
        clients = scene.crowd.clients
        lost = sum(client.sessions_lost for client in clients)
        require(lost == 0, "%d sessions were lost" % lost)
        note("%d clients lost %d connections" % (len(clients), sum(client.losses for client in clients)))

    def test_all_members_have_the_same_tree(self, scene):
        history.same_everywhere(scene.final_trees)
        note("%d nodes" % len(scene.final_trees[0]))

    def test_no_acknowledged_write_is_lost(self, scene):
        for tree in scene.final_trees:
            history.nothing_lost(tree, scene.crowd.clients, scene.final_history)
        note("%d acknowledged writes" % scene.crowd.acknowledged())

    def test_each_version_has_one_value(self, scene):
        history.no_version_twice(scene.final_history)

    def test_sessions_are_ordered(self, scene):
        history.sessions_keep_order(scene.final_history)

    def test_reads_on_a_member_are_monotonic(self, scene):
        history.members_never_go_back(scene.final_history)

    def test_history_is_linearizable(self, scene):
        file = os.path.join(scene.ensemble.folder, "history.tsv")
        # A deposed leader of Apache ZooKeeper answers `sync` before it learns of its successor, so only its writes count.
        history.write(scene.final_history, file, reads=not AGAINST_JAVA)
        note(history.linearizable(file))


class TestThreeMembers(Scenario):
    NAME, MEMBERS, FAULTS = "3", 3, faults.OF_THREE
    FULL_ONLY = ("leader_on_a_lossy_link", "follower_paused")


class TestFiveMembers(Scenario):
    NAME, MEMBERS, FAULTS = "5", 5, faults.OF_FIVE
    FULL_ONLY = faults.OF_THREE


class TestSlowLinks(Scenario):
    NAME, MEMBERS, FAULTS = "slow", 3, faults.ON_SLOW_LINKS
    FULL_ONLY = faults.OF_THREE


@pytest.mark.slow
@pytest.mark.parametrize("scenario", [TestThreeMembers(), TestFiveMembers(), TestSlowLinks()], ids=lambda one: one.NAME)
def test_random_faults(scenario, folder, seed, rounds):
    rounds = rounds or FAULTS_PER_ENSEMBLE
    checks = [check for name, check in vars(Scenario).items() if name.startswith("test_") and name != "test_fault"]
    for done in range(0, rounds, FAULTS_PER_ENSEMBLE):
        with scenario.running(os.path.join(folder, str(done)), f"{seed} {done}") as scene:
            for _ in range(min(FAULTS_PER_ENSEMBLE, rounds - done)):
                faults.inject(scene, faults.FAULTS[scene.dice.choice(scenario.FAULTS)])
            for check in checks:
                check(scenario, scene)
