"""The timeouts of asyncio around the calls of steps. A replay lets one expire early if it did in the first run.

asyncio has no public way to find them. Where this finds none, as with another event loop, they take their time.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from ..job import Job, current
from . import _tasks
from ._step import Call

# How much the time that a call was given may differ from the time after which it was cancelled.
_SLACK_SECONDS = 0.25


class _Timeout(NamedTuple):
    timer: Any
    owner: _tasks.Task

    def left(self) -> float:
        return float(self.timer.when() - self.owner.get_loop().time())

    def cancels(self) -> bool:
        """That of asyncio.wait does not."""
        stack = _tasks.frames(self.owner)
        return not (self.timer._args and stack and stack[-1].f_code.co_name == "_wait")

    def expire(self) -> None:
        timer = self.timer
        self.owner.get_loop().call_soon_threadsafe(timer._callback, *timer._args, context=timer._context)
        timer.cancel()


class Timeouts:
    def __init__(self, job: Job, tasks: _tasks.Tasks) -> None:
        self._job = job
        self._tasks = tasks
        self._timers: dict[object, list[Any]] = {}
        """By the task that they cancel, or the future that they end."""

    def shortest(self, calls: Iterable[Call]) -> tuple[str, float]:
        """Return the name of the step whose timeout expires first, and how soon."""
        calls = [call for call in calls if call.task]
        if calls:
            self._search(calls[0])
        found = ((call.name, timeout.left()) for call in calls for timeout in self._around(call))
        return min(found, key=lambda pair: pair[1], default=("", math.inf))

    def expire_after(self, call: Call, elapsed: float, busy: Callable[[], bool]) -> bool:
        """Expire the timeout that has cancelled the call after so long, if there is one."""
        timeout = self._of_length(call, elapsed)
        if not timeout:
            self._search(call)
            timeout = self._of_length(call, elapsed)
        if not timeout and not busy() and not self._timers.get(None):
            # Nothing else can cancel the call. Either the loop was late, or earlier steps had used up some of the time.
            around = sorted(self._around(call), key=_Timeout.left)
            overdue = [one for one in around if one.left() <= elapsed]
            timeout = next(iter(overdue or reversed(around)), None)
        if timeout:
            timeout.expire()
        return timeout is not None

    def expire_wait(self, call: Call) -> bool:
        """Expire the timeout of an asyncio.wait, after which the handler has gone on beside the call."""
        self._search(call)
        timeout = next((one for one in self._around(call) if not one.cancels()), None)
        if timeout:
            timeout.expire()
        return timeout is not None

    def _of_length(self, call: Call, elapsed: float) -> _Timeout | None:
        def error(timeout: _Timeout) -> float:
            return abs(float(timeout.timer.when()) - call.started - elapsed)

        return min((one for one in self._around(call) if error(one) <= _SLACK_SECONDS), key=error, default=None)

    def _around(self, call: Call) -> list[_Timeout]:
        return [
            _Timeout(timer, task)
            for task in self._tasks.lineage(call.task)
            for key in filter(None, (task, _tasks.awaited(task)))
            for timer in self._timers.get(key, ())
            if timer._scheduled and not timer.cancelled()
        ]

    def _search(self, call: Call) -> None:
        """The job's other timers go under None."""
        self._timers = defaultdict(list)
        for timer in list(getattr(call.task and call.task.get_loop(), "_scheduled", ())):
            if timer.cancelled() or timer._context.get(current) is not self._job:
                continue
            name = getattr(timer._callback, "__qualname__", "")
            if name == "Timeout._on_timeout":
                self._timers[timer._callback.__self__._task].append(timer)
            elif name == "_release_waiter":
                self._timers[timer._args[0]].append(timer)
            elif name != "_set_result_unless_cancelled":  # A task that sleeps is busy, or inside a step.
                self._timers[None].append(timer)
