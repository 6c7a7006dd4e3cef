"""Runs the scenario ../kafka/src/Leaders.java: migration, leader crashes and rollback."""

import os

import pytest

from clients.kafka.brokers import Broker, KafkaControl, scenario
from harness.ensemble import Ensemble


@pytest.mark.java
def test_migration(folder, run_checks, sampled):
    with Ensemble("jjj", folder, {"snapCount": None}) as ensemble:
        brokers = [Broker(folder, number, ensemble.connect_string) for number in (1, 2)]
        with KafkaControl(ensemble.members, brokers) as control:
            leader_kills = 1 if sampled else 3
            run_checks(scenario(sampled, "Leaders", os.environ["SERVER"], leader_kills, *control.servers), control.env)
