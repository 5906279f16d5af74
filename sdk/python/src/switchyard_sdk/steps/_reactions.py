"""Whether a call is a direct reaction to something that a replay repeats. It does no I/O and reads no clock."""

import math

from ._step import Call

THREAD_SECONDS = 0.02
"""Threads do not show when they go idle, so a reaction is what they do within this time."""


class Reactions:
    def __init__(self) -> None:
        self.loops: set[object] = set()
        """Those that have not gone idle since an outcome, or since the first of the open calls."""
        self.outcome_at = -math.inf

    def is_direct(self, call: Call, oldest: Call, with_threads: bool) -> bool:
        if call.task and call.task.get_loop() in self.loops:
            return True
        if call.task and not with_threads:
            return False
        return call.started - max(self.outcome_at, oldest.started) <= THREAD_SECONDS
