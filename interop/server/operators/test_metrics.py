"""`/metrics` and `mntr` of both servers in every role: names, types and labels, and figures that must be equal."""

import re

import pytest

from harness.expect import eventually, note, require, same
from harness.plugin import zooid_only

from .compare import Reviewed, compare, form
from .ensembles import ROLES, Kinds, http, masks, metrics_port, scrape

pytestmark = pytest.mark.java

NEW = (r"(request_seconds|request_stage_seconds|operation_|hot_|session_watches|client_memory_|sequence_numbers_left|disk_free_"
       r"|audit_lines_total|backup_|leader_(id|epoch|priority)|elections_total|election_(duration|connections|resubmitted)_|last_election_"
       r"|(peer_)?data_state|data_recovery|data_repairs_total|waiting_for_member|voter_impaired|certificate_renewal_overdue|writes_possibly_lost|scrub_|preserved_data_bytes"
       r"|access_rules_fingerprint|policy_has_access_rules|policy_fault"
       r"|client_addresses_at_limit|client_limit|client_connections_limit|hard_quotas_unenforced|tree_memory_|capacity_"
       r"|max_buffer_bytes|fast_failover_|linearizable_reads_|session_lease_|log_since_snapshot_bytes|history_seconds|memory_used_bytes|subtree_).*")
"""Names of docs/reference/metrics.md that only Zooid has."""

REVIEWED = Reviewed(
    ("java", r"jvm_.*", "pools, collectors and states of threads that only a virtual machine has"),
    ("tested", r"jvm_.*", "the process stands for the virtual machine"),
    ("tested", r"(zk_)?(op_count|ttl_node)_.*", "new in 3.10, and compared in the suite zk310"),
    ("tested", NEW, "new figures"),
    ("tested", r"(zk_\w+_1_)?ack_latency.*", "Java measures one acknowledgement in 1000, see docs/reference/differences.md"),
)

EQUAL = ("znode_count ephemerals_count approximate_data_size watch_count global_sessions local_sessions num_alive_connections "
         "outstanding_requests connection_drop_probability quorum_size learners synced_followers synced_observers "
         "synced_non_voting_followers pending_syncs connection_rejected large_requests_rejected").split()
"""What both must count alike after the same requests."""


@pytest.mark.parametrize("role", ROLES)
def test_mntr_keys(kinds: Kinds, role: str) -> None:
    """The keys, and for each whether it is an integer or a double."""
    java, tested = kinds.pair(role)
    of_java, of_tested = [{key: form(value) for key, value in server.monitor().items()} for server in (java, tested)]
    note(f"{compare(of_java, of_tested, REVIEWED, (masks(java), masks(tested)))} equal values")


class Page:
    """What a scrape says."""

    def __init__(self, text: str) -> None:
        self.types = dict(re.findall(r"^# TYPE (\S+) (\w+)$", text, re.M))
        self.samples: dict[str, float] = {}
        for line in text.splitlines():
            if line.startswith("#"):
                continue
            parts = re.fullmatch(r"(\w+)(?:\{(.*?),?\})? (\S+)", line)
            require(parts, f"not a sample: {line!r}")
            assert parts
            self.samples[f"{parts[1]}{{{parts[2] or ''}}}"] = float(parts[3])

    def series(self) -> dict[str, str]:
        """Each name with its type, and each series."""
        return {**self.types, **dict.fromkeys(self.samples, "series")}


@pytest.mark.parametrize("role", ROLES)
def test_scrape(kinds: Kinds, role: str) -> None:
    java, tested = kinds.scraped.pair(role)
    pages = [Page(scrape(server)) for server in (java, tested)]

    def equal() -> list[dict[str, float | None]]:
        pages[:] = [Page(scrape(server)) for server in (java, tested)]
        return [{name: page.samples.get(name + "{}") for name in EQUAL} for page in pages]

    def is_equal() -> bool:
        first, second = equal()
        return first == second
    eventually(is_equal, lambda: f"both count alike: {equal()}")
    note(f"{compare(pages[0].series(), pages[1].series(), REVIEWED, (masks(java), masks(tested)))} equal values")


@pytest.mark.parametrize("role", ROLES)
def test_mntr_keys_with_the_provider(kinds: Kinds, role: str) -> None:
    """The keys are names and labels, and all numbers have a decimal point."""
    java, tested = kinds.scraped.pair(role)
    of_java, of_tested = [
        {key.removeprefix("zk_"): form(value).replace("NaN", "double") for key, value in server.monitor().items()}
        for server in (java, tested)]
    note(f"{compare(of_java, of_tested, REVIEWED, (masks(java), masks(tested)))} equal values")


def test_scrape_is_filtered_by_name(kinds: Kinds) -> None:
    query = "/metrics?name[]=znode_count&name%5B%5D=fsynctime_sum&name[]=none"
    replies = [http(kind.lone, query, port=metrics_port(kind.lone)) for kind in (kinds.scraped.java, kinds.scraped.tested)]
    pages = [Page(reply.text) for reply in replies]
    same([sorted(page.series()) for page in pages], [["fsynctime", "fsynctime_sum{}", "znode_count", "znode_count{}"]] * 2)
    kinds_of_text = [reply.headers["content-type"].lower().replace(" ", "") for reply in replies]
    same(kinds_of_text, ["text/plain;version=0.0.4;charset=utf-8"] * 2)


@zooid_only
def test_known_metric_differences_still_exist(kinds: Kinds) -> None:
    if REVIEWED.unmet():
        # The comparisons have not run if this test is selected alone.
        for role in ROLES:
            for comparison in (test_mntr_keys, test_scrape, test_mntr_keys_with_the_provider):
                comparison(kinds, role)
    REVIEWED.require_all_met()
