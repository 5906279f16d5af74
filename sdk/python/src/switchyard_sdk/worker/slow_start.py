"""Decides how many suspects may run at once. It does no I/O and reads no clock."""

import math

_DOUBLES = 0.5
_FORGETS = 10


class SlowStart:
    """One at first, one more for each that ends, and twice as many for each half second."""

    def __init__(self) -> None:
        self._running = self._allowed = 0
        self._doubled = self._left = -math.inf

    def enter(self, now: float) -> bool:
        if not self._running and now - self._left > _FORGETS:
            self._allowed = 1
            self._doubled = now
        if self._running >= self._allowed:
            if now - self._doubled < _DOUBLES:
                return False
            self._allowed = 2 * self._allowed
            self._doubled = now
        self._running += 1
        return True

    def leave(self, now: float) -> None:
        self._running = self._running - 1
        self._allowed = self._allowed + 1
        self._left = now
