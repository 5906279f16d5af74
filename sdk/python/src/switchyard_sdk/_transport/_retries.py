"""When a call is tried again."""

import logging
import random
import time
from collections.abc import Collection

from ..errors import ServerError
from ._budget import Budget

log = logging.getLogger("switchyard")

_LAST_TRY_SECONDS = 0.5
"""The least time that skipping a retry leaves for the next one."""
_END_SECONDS = 0.04


def backoff(failures: int) -> float:
    return min(0.02 * 2.0 ** min(failures, 10), 2) * random.uniform(0.5, 1)


class Retries:
    """The pauses of one call. It skips the retries that `budget` cannot pay for, except the last.

    With `to_the_end`, the last pauses are shortened to fit before the deadline.
    """

    def __init__(self, budget: Budget | None, deadline: float, to_the_end: bool = False) -> None:
        self._budget = budget
        self._deadline = deadline
        self._to_the_end = to_the_end
        self._tries = 0
        self._pauses = 0
        self._margin = _LAST_TRY_SECONDS

    def wait(self, errors: Collection[ServerError]) -> bool:
        """Wait for the retry of a try that has failed with `errors`, or report that no time is left for one."""
        self._tries += 1
        budget = self._budget
        paced = [error for error in errors if budget and budget.failed(error, self._tries, time.monotonic())]
        pause = self._pause(errors)
        if pause >= self._left():
            return False
        log.debug("retrying in %.2f s: %s", pause, next(iter(errors)))
        self._sleep(pause)
        while paced and budget and not budget.allows(time.monotonic()):
            pause = self._pause(errors)
            if pause + self._margin >= self._left():
                self._margin = 0
                break
            self._sleep(pause)
        return True

    def _left(self) -> float:
        return self._deadline - time.monotonic()

    def _pause(self, errors: Collection[ServerError]) -> float:
        usual = backoff(self._pauses)
        if self._to_the_end:
            usual = min(usual, max(self._left() / 2, _END_SECONDS))
        # The first failure is often an idle connection that the server has closed.
        if not self._pauses and all(error.reason == "UNAVAILABLE" for error in errors):
            usual = 0
        return max(error.retry_after or usual for error in errors)

    def _sleep(self, pause: float) -> None:
        self._pauses += 1
        time.sleep(pause)
