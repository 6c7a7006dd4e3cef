"""Measures how much a busy machine delays the run. The result is printed with a failure, and excuses nothing."""

import threading
import time

PROBE_INTERVAL_S = 2
PROBE_CPU_S = 0.01
"""Longer than a time slice, because the scheduler favours a thread that has just slept."""


class Starvation:
    def __init__(self) -> None:
        self._longest_s = 0.0
        threading.Thread(target=self._probe, daemon=True).start()

    def take(self) -> str:
        """Describes the worst probe since the last call."""
        longest_s, self._longest_s = self._longest_s, 0
        return f"{PROBE_CPU_S * 1000:.0f} ms of CPU time took up to {longest_s * 1000:.0f} ms"

    def _probe(self) -> None:
        while True:
            due = time.monotonic() + PROBE_INTERVAL_S
            time.sleep(PROBE_INTERVAL_S)
            end = time.thread_time() + PROBE_CPU_S
            while time.thread_time() < end:
                pass
            self._longest_s = max(self._longest_s, time.monotonic() - due)
