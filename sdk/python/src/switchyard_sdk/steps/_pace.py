"""How long a run waits for the branches of its handler. It does no I/O and reads no clock."""

import math
from collections.abc import Callable

from ._branches import Branches
from ._markers import Marker
from ._step import Call
from ._tasks import sole_gather
from ._timers import Timer

MISSING_SECONDS = 1.0
"""For the call of a step whose outcome is next."""
BUSY_SECONDS = 5.0
"""For a branch that is seen to be busy outside of its steps. It may be one that never ends, such as a heartbeat."""
CANCEL_SECONDS = 600.0
"""For such a branch to cancel an abandoned step again."""
THREAD_START_SECONDS = 0.05
"""For threads that have not called a step yet, in a handler that has threads."""
LATE_SECONDS = 1.0
"""For a late call, beyond the time that it took at first."""

_MAX_LATE_SECONDS = 600.0
_SHORTEST_PAUSE = 0.002
_LONGEST_PAUSE = 0.25


class Pace:
    def __init__(
        self, branches: Branches, warn: Callable[[str], None], log: Callable[[str], None], deadline: float
    ) -> None:
        """`warn` also puts its text on the task, with a record that takes back a suspension. `log` does not."""
        self.wake_at = math.inf
        """When to decide again, even if nothing happens."""
        self._branches = branches
        self._warn = warn
        self._log = log
        self._timeout_scale = 1.0
        self._deadline = deadline
        self._since: dict[str, float] = {}
        self._holding_since: dict[Marker, float] = {}

    def progressed(self) -> None:
        self._since.clear()

    def wake_by(self, time: float) -> None:
        self.wake_at = min(self.wake_at, time)

    def awaits_reaction(self, now: float) -> bool:
        """Report whether to wait for threads to react to the last outcome."""
        threads = self._branches.threads
        if not threads.reacting():
            return False
        if self._waits("reaction", threads.reaction_seconds, now):
            return True
        threads.give_up()
        return False

    def share_reaction(self, first: Call, second: Call) -> bool:
        """Report whether the handler cannot see the value of one call before it has that of the other."""
        gather = sole_gather(first.task)
        return gather is not None and gather is sole_gather(second.task)

    def awaits_missing(self, call: Call, missing: str, now: float) -> bool:
        """Report whether the call waits for that of a step with an earlier outcome."""
        if self._branches.is_alone(call):
            return False
        busy = self._branches.busy()
        if self._waits("missing", self._timeout_scale * (BUSY_SECONDS if busy else MISSING_SECONDS), now):
            return True
        self._timeout_scale /= 2
        self._warn(f'step "{call.name}" goes on without "{missing}", which had ended before it but is not called')
        return False

    def awaits_late_call(self, marker: Marker, now: float) -> bool:
        """Report whether a marker still holds outcomes back. The progress of other branches does not prolong that."""
        since = self._holding_since.setdefault(marker, now)
        until = since + min(marker.elapsed + LATE_SECONDS, _MAX_LATE_SECONDS, (self._deadline - since) / 2)
        if now < until:
            self.wake_by(min(until, now + _LONGEST_PAUSE))
            return True
        self._warn(
            f'step "{marker.label}": an earlier run has called it at this point, but this one has not done so in time; '
            "a race may now end differently"
        )
        return False

    def awaits_cancellation(self, call: Call, elapsed: float, now: float) -> bool:
        """Report whether the handler may yet cancel a call again that it had abandoned after so long."""
        if call.blocking:
            return False
        limit = elapsed + (CANCEL_SECONDS if self._branches.busy() else BUSY_SECONDS)
        return self._waits("cancellation", limit, now, share=0.9)

    def awaits_work_within(self, timer: Timer, now: float) -> bool:
        """Report whether the code within a timeout has yet to get to where that has expired before."""
        if timer.due or not self._branches.timeouts.is_around_busy_task(timer):
            return False
        return self._waits("timeout", BUSY_SECONDS, now)

    def awaits_idleness(self, timeout_at: float, linger: float, now: float) -> bool:
        """Report whether a handler whose calls are all waits may still go on by itself."""
        limit = max(linger, THREAD_START_SECONDS if self._branches.threads.in_use else 0)
        if self._branches.busy() or timeout_at - now < self._allowed("idle", BUSY_SECONDS, now):
            limit = max(limit, BUSY_SECONDS)
        return self._waits("idle", limit, now)

    def suspend(self, calls: list[Call]) -> None:
        if self._branches.busy():
            self._log(
                f'step "{calls[0].name}" suspends the task while a branch is busy; put its work into a step; '
                "asyncio.sleep does not wake a suspended task, but steps.sleep_async does"
            )
        self._branches.suspend()

    def _allowed(self, reason: str, limit: float, now: float, share: float = 0.5) -> float:
        """Return what is left of a wait. It takes at most a share of the time until the task's timeout."""
        since = self._since.setdefault(reason, now)
        return since + min(limit, (self._deadline - since) * share) - now

    def _waits(self, reason: str, limit: float, now: float, share: float = 0.5) -> bool:
        """Report whether to keep waiting. Branches do not say when they are done, so look again ever less often."""
        left = self._allowed(reason, limit, now, share)
        if left > 0:
            waited = now - self._since[reason]
            self.wake_by(now + min(left, _LONGEST_PAUSE, max(waited / 2, _SHORTEST_PAUSE)))
        return left > 0
