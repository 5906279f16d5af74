"""The fast path for the usual step: a new, plain function with nothing beside it, whose value is simply stored.

It bypasses the scheduler, which would double the cost. If anything else happens, the scheduler takes the call over,
and at worst repeats its record.
"""

import threading
import time
from typing import Any

from .. import _wire
from ._branches import Branches
from ._requests import Server
from ._scheduler import Scheduler
from ._step import Call, Step


class FastPath:
    def __init__(self, lock: threading.Lock, scheduler: Scheduler, branches: Branches, server: Server) -> None:
        self._lock = lock
        self._scheduler = scheduler
        self._branches = branches
        self._server = server
        self._call: Call | None = None
        """While it is set, the scheduler has no calls: the run calls `hand_over` before it enters another one."""

    def begin(self, step: Step[Any], blocking: bool) -> Call | None:
        """Return a call, if the step can take this path."""
        with self._lock:
            if self._call or step.former_name or not self._branches.has_only_handler():
                return None
            if self._branches.timeouts.pending or self._scheduler.expiries.any_active():
                return None
            call = Call([step], blocking, time.monotonic())
            if self._scheduler.begin_fast(call):
                self._call = call
            return self._call

    async def finish(self, call: Call, step: Step[Any]) -> _wire.Step | None:
        """Return the entry, or None if the scheduler has the call now."""
        order = 0
        try:
            record = call.performed = await step.perform(call.blocking)
            record.name = step.name
            record.after_failure = call.after_failure
            if record.value and self._call is call:
                order = await self._server.record_value(record, call.blocking)
        except BaseException as error:
            call.performed = error
        with self._lock:
            if self._call is not call:
                return None
            if order and self._scheduler.finish_fast(order):
                self._call = None
                return _wire.Step(step.name, value=record.value)
            self.hand_over()
            return None

    def hand_over(self) -> None:
        """The caller holds the lock."""
        if call := self._call:
            self._call = None
            self._branches.enter(call)
            self._scheduler.take_over(call)
