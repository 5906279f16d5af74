"""Tells of settings that undo a batch handler, once for each kind."""

import logging

from . import leases
from .messages import Kind

log = logging.getLogger("switchyard.worker")


class BatchWarnings:
    """A declaration is checked at the start. The settings of a queue or a producer show only in their tasks."""

    def __init__(self) -> None:
        self._one_attempt: set[str] = set()
        self._short_wait: set[str] = set()

    def check_attempts(self, kind: Kind, max_attempts: int) -> None:
        if max_attempts == 1 and kind.batch_size > 1 and not kind.retry_singly and kind.name not in self._one_attempt:
            self._one_attempt.add(kind.name)
            log.warning(
                "tasks of %s have one attempt, so one bad task can kill its whole batch; "
                "set %smax_attempts to 2 or more",
                kind.name,
                "" if kind.one_request else "retry_singly=True, or ",
            )

    def check_wait(self, kind: Kind, timeout: float) -> None:
        """Call it for a timeout that the server cannot defer."""
        most = leases.longest_fill(timeout)
        if kind.batch_wait > most and kind.batch_size > 1 and kind.name not in self._short_wait:
            self._short_wait.add(kind.name)
            log.warning(
                "until the server is upgraded, a timeout of %g s shortens the wait of %s from %g s to %g s",
                timeout,
                kind.name,
                kind.batch_wait,
                most,
            )
