"""The failures of libraries that the matrix accepts. test_java.py reproduces each one on Apache ZooKeeper."""

from dataclasses import dataclass

from .driver import QUOTA_EXCEEDED, THROTTLED

LONG_STALL = "long-stall"
"""A disk stall of half the session timeout."""
LONG_BACKLOG = "long-backlog"
"""Over 64 KiB of one connection's requests wait for longer than the session timeout, while replies keep arriving."""

Cause = int | str
"""The error code of a refusal, or one of the delays above."""


@dataclass(frozen=True)
class KnownFailure:
    library: str
    cause: Cause
    result: str
    """The start of a call's result. If the process exits first, the result is `exit STATUS`."""


KNOWN_FAILURES = (
    # An unknown error code is an uncaught exception.
    KnownFailure("node", QUOTA_EXCEEDED, "exit 1"),
    KnownFailure("node", THROTTLED, "exit 1"),
    # An unknown error code becomes Unimplemented.
    KnownFailure("zookeeper", QUOTA_EXCEEDED, "error -6"),
    KnownFailure("zookeeper", THROTTLED, "error -6"),
    # It abandons a connection that is silent for two fifths of the session timeout.
    KnownFailure("zookeeper-client", LONG_STALL, "error Custom"),
    # It abandons a connection whose ping is unanswered for a third of the session timeout, whatever else arrives.
    KnownFailure("kazoo", LONG_BACKLOG, "error -4"),
    # The same after two thirds. It pings only after a third without replies.
    KnownFailure("aiozk", LONG_BACKLOG, "error TimeoutError"),
)
