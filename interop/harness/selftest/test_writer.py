"""The background writer records each outcome, and hides no error."""

import threading
import time

import pytest

from harness.expect import Failure
from harness.writer import Writer


class ScriptedWriter(Writer):
    """Raises or acknowledges each outcome, and then stops."""

    def __init__(self, *outcomes, **options):
        super().__init__("scripted", tolerated=(ConnectionError,), **options)
        self.outcomes = list(outcomes)

    def write(self):
        if not self.outcomes:
            self.stopping.set()
        elif isinstance(outcome := self.outcomes.pop(0), Exception):
            raise outcome
        else:
            self.acknowledge(outcome)


def test_a_tolerated_error_is_recorded_and_causes_a_gap():
    lost = ConnectionError()
    with ScriptedWriter(1, lost, 2, retry_interval_s=0.05) as writer:
        writer.join()
    assert (writer.acknowledged, writer.failures) == ([1, 2], [lost])
    assert writer.longest_gap_s() >= 0.05
    assert writer.longest_gap_s(since=time.monotonic()) == 0


def test_another_error_ends_the_writer_and_reaches_the_test():
    writer = ScriptedWriter(1, ValueError("wrong reply"), 2)
    writer.start()
    for call in (lambda: writer.wait_for(3), writer.check, writer.join, writer.close):
        with pytest.raises(ValueError, match="wrong reply"):
            call()
    writer.stop()
    assert writer.acknowledged == [1]


def test_a_write_that_hangs_fails_the_join():
    writer, reply = ScriptedWriter(), threading.Event()
    writer.write = reply.wait
    with writer:
        try:
            with pytest.raises(Failure, match="still writing"):
                writer.join(0.01)
        finally:
            reply.set()
