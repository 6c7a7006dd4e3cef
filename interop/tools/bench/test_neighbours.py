"""The arithmetic of the noisy-neighbour benchmark."""

import pytest

from .connection import CONNECT_REPLY_BYTES, HEADER, Connection
from .neighbours import Round, summarise
from .victims import weighted_p99


def test_a_stall_counts_for_its_duration():
    assert weighted_p99([0.001] * 1000 + [0.1]) == 0.1
    assert weighted_p99([0.001] * 1000 + [0.04]) == 0.001


def test_a_median_does_not_hide_an_incident():
    quiet = [Round(ms, (0, 0), 50, {"refused": 0}, 1) for ms in (2, 3)]
    row = summarise([*quiet, Round(90, (1, 0), 10, {"refused": 7}, 8)], "nodes")
    assert row == ["3.0 (2.0 to 90.0)", 1, 0, "50 (10 to 50) nodes/s; 7 refused", 8]


@pytest.mark.parametrize("read_bytes", [1, 7, 100, 10_000])
def test_frames_are_counted_across_reads(read_bytes):
    def frame(xid, size=0, error=0):
        return HEADER.pack(16 + size, xid, 0, error) + bytes(size)

    stream = bytes(CONNECT_REPLY_BYTES) + frame(1) * 5 + frame(-2) + frame(2) + frame(3, error=-125) * 2
    stream += frame(-1, 30) * 4 + frame(4, 30) + frame(5, 286)
    connection = Connection(0, None)
    for at in range(0, len(stream), read_bytes):
        part = stream[at : at + read_bytes]
        connection.get_buffer(-1)[: len(part)] = part
        connection.buffer_updated(len(part))
    assert (connection.replies, connection.errors, connection.events) == (10, 2, 4)
