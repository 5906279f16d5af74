"""The retry budget of a client, whose rule is in docs/reference/protocol.md. It does no I/O and reads no clock."""

import math
import threading
from collections import deque

from ..errors import ServerError

# Amounts are counted in successes.
_RETRY = 5
_RESERVE = 10 * _RETRY
"""It refills in one second."""
_TTL = 10
_OVERLOAD_LASTS = 1
"""After its last refusal. Then retries are free, so that a brief overload holds up nobody until their deadline."""
_FAILOVER_TRIES = 2


class Budget:
    """Any thread can call the methods."""

    def __init__(self) -> None:
        self._earned: deque[list[float]] = deque()
        """When each of the last seconds began, and what is left of its successes."""
        self._reserve: float = _RESERVE
        self._refilled_at = -math.inf
        self._overload_ends = -math.inf
        self._lock = threading.Lock()

    def succeeded(self, now: float) -> None:
        with self._lock:
            if not self._earned or now >= self._earned[-1][0] + 1:
                self._expire(now)
                self._earned.append([now, 0])
            self._earned[-1][1] += 1

    def failed(self, error: ServerError, tries: int, now: float) -> bool:
        """Note the error of a call that has made so many tries, and report whether its retry needs the budget."""
        # An overloaded proxy gives no reason.
        if error.reason != "OVERLOADED" and (error.reason != "UNAVAILABLE" or tries <= _FAILOVER_TRIES):
            return False
        self._overload_ends = now + (error.retry_after or 0) + _OVERLOAD_LASTS
        return True

    def allows(self, now: float) -> bool:
        """Report whether a retry may be made, and pay for it."""
        return self.withdraw(now) or now >= self._overload_ends

    def allows_hedge(self, now: float) -> bool:
        """Report whether a task of a shared request may be sent apart. That costs a retry only during an overload."""
        return now >= self._overload_ends or self.withdraw(now)

    def withdraw(self, now: float) -> bool:
        with self._lock:
            self._expire(now)
            if now > self._refilled_at:
                self._reserve = min(self._reserve + (now - self._refilled_at) * _RESERVE, _RESERVE)
                self._refilled_at = now
            if sum(left for _, left in self._earned) + self._reserve < _RETRY:
                return False
            due: float = _RETRY
            for second in self._earned:  # These expire, and the reserve does not.
                paid = min(second[1], due)
                second[1] -= paid
                due -= paid
            self._reserve -= due
            return True

    def _expire(self, now: float) -> None:
        while self._earned and now >= self._earned[0][0] + _TTL:
            self._earned.popleft()
