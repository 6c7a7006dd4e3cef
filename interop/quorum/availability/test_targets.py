"""The benchmark's figures, for histories whose figures are known."""

from quorum.failover.network import count_stale_reads, longest_gap_ms
from quorum.partitions.test_checkers import GOOD, MS, op


def test_only_replies_to_writes_end_a_gap():
    # Between the replies at 35 and 65 ms, the history has only a read and two writes without a reply.
    assert longest_gap_ms(GOOD, 0, 70 * MS) == 30
    assert longest_gap_ms(GOOD, 0, 200 * MS) == 135


def test_only_reads_after_sync_that_miss_an_acknowledged_write_are_stale():
    assert count_stale_reads(GOOD) == 0
    assert count_stale_reads([*GOOD, op(62, "get", 3, 13, 2)]) == 0
    assert count_stale_reads([*GOOD, op(66, "get", 3, 13, 2)]) == 1
