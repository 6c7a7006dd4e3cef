"""Samples `zooid status` and the backup in the background."""

import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from harness.expect import describe, require

from . import backup
from .deployment import Deployment

SAMPLE_INTERVAL_S = 1, 6


@dataclass
class Sample:
    start: float
    end: float
    status: dict[str, Any]
    restorable: backup.Point
    """Read after `status`, so it is at least what that could have seen."""

    @property
    def is_healthy(self) -> bool:
        return self.status.get("state") == "healthy"

    @property
    def warnings(self) -> list[dict[str, str]]:
        return list(self.status.get("warnings", []))

    @property
    def summary(self) -> str:
        warnings = [f"{one['about']}: {one['text']} -> {one['advice']}" for one in self.warnings]
        return " ! ".join([str(self.status.get("summary", self.status)), *warnings])


class Monitor:
    def __init__(self, site: Deployment) -> None:
        self.site = site
        self.status: Callable[[], dict[str, Any]] = lambda: site.report("status")
        self._samples: list[Sample] = []
        self._errors: list[str] = []
        threading.Thread(target=self._sample_forever, daemon=True).start()

    def sample(self) -> Sample:
        start, status = time.time(), self.status()
        sample = Sample(start, time.time(), status, backup.latest_point(self.site))
        self._samples.append(sample)
        self.site.journal.note(f"status: {sample.summary} backup={status.get('backup')} archived={sample.restorable.zxid:#x}")
        return sample

    def take(self) -> list[Sample]:
        """The samples since the last call."""
        require(not self._errors, f"sampling failed: {self._errors}")
        samples, self._samples = self._samples, []
        return samples

    def _sample_forever(self) -> None:
        while True:
            time.sleep(random.uniform(*SAMPLE_INTERVAL_S))
            try:
                self.sample()
            except Exception as error:
                self._errors.append(describe(error))
