"""Runs tests that mostly wait in a pool of threads, and reports each one as a pytest test."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import AbstractContextManager
from typing import Any

import pytest

from .expect import DEADLINE_S

# pytest deletes PYTEST_CURRENT_TEST after each test, and a thread that is copying `os.environ` then gets a KeyError.
pytest.MonkeyPatch().setattr("_pytest.runner._update_current_test_var", lambda *_: None)

Environment = Callable[[pytest.Function], AbstractContextManager[Any]]
"""Creates the one argument of a test's body. Leaving it must end whatever the body can block on."""


def pooled(body: Callable[[Any], None]) -> Callable[..., None]:
    """Makes a test that runs in the `Pool` of the suite's fixture `pool`."""

    def test(request: pytest.FixtureRequest, pool: Pool) -> None:
        pool.wait_for(request.node)

    vars(test).update(vars(body), body=body)
    return test


class Pool:
    """Starts all selected tests of a suite when pytest reaches the first one."""

    def __init__(self, threads: int, environment: Environment) -> None:
        self._slots, self._environment = threading.Semaphore(threads), environment
        self._results: dict[pytest.Item, Future[None]] = {}
        self._environments: list[contextlib.ExitStack] = []

    def wait_for(self, item: pytest.Function) -> None:
        if item not in self._results:
            # An xdist worker collects all tests, but is only sure to get those of this file.
            scope = item.path if hasattr(item.config, "workerinput") else item.path.parent
            items = [one for one in item.session.items if one.path.is_relative_to(scope)]
            items = [one for one in items if hasattr(one.function, "body")]
            self._results |= {one: Future() for one in items}
            threading.Thread(target=self._dispatch, args=(items,), daemon=True).start()
        self._results[item].result(timeout=2 * DEADLINE_S)

    def _dispatch(self, items: list[pytest.Function]) -> None:
        for item in items:
            self._slots.acquire()
            # A daemon thread that hangs does not keep pytest from exiting.
            threading.Thread(target=self._run, args=(item,), daemon=True).start()

    def _run(self, item: pytest.Function) -> None:
        result = self._results[item]
        try:
            if result.set_running_or_notify_cancel():
                with contextlib.ExitStack() as stack:
                    self._environments.append(stack)
                    item.function.body(stack.enter_context(self._environment(item)))
                result.set_result(None)
        except BaseException as error:
            result.set_exception(error)
        finally:
            self._slots.release()

    def close(self) -> None:
        """Cancels the tests that have not started, and leaves the environments of those that still run."""
        for result in self._results.values():
            result.cancel()
        for stack in list(self._environments):
            stack.close()
