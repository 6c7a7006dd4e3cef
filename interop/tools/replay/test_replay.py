"""The examples of each release have their recorded results on this build."""

import pytest

from harness.expect import require
from harness.plugin import full

from . import player, scenario

pytestmark = pytest.mark.namespaces

SCENARIOS = {name: steps for name, steps in scenario.load_all().items() if not all(step.value("skip") for step in steps)}
SAMPLE = {
    "0.1.4/guide-deploy", "0.1.4/help-administration", "0.1.4/help-files", "0.1.4/help-subtree-acls",
    "0.1.4/script-data", "0.1.4/script-members", "0.1.4/script-status",
}
assert SAMPLE <= SCENARIOS.keys()


@pytest.fixture(scope="module", autouse=True)
def hosts():
    player.prepare()


def replay(name, steps):
    return player.differences(player.play((scenario.RELEASED / name).parent, steps))


@pytest.mark.parametrize("name", [name if name in SAMPLE else full(name) for name in SCENARIOS])
def test_scenario(name):
    differences = replay(name, SCENARIOS[name])
    require(not differences, "\n".join(differences))


def test_each_kind_of_difference_is_reported():
    steps = scenario.parse("""$ exit 3
$ echo '{"kept": 1, "changed": 2, "new": 3}' | jq .kept
  prints: ^2$
  json: .kept present
  json: .changed string
$ true
> false
> true
  mode: paste
""")
    found = [text.splitlines()[0].partition("`: ")[2] for text in replay("0.1.4/none", steps)]
    assert found == ["exit code 3, not 0", "no output matches '^2$'; no JSON key .changed string", "failures ['line 2 exits with 1'], not []"]
