"""Intercepts the timers behind a handler's timeouts of asyncio, so that its run decides when they expire.

asyncio has no public way to do that. With another event loop, or inside a step, timers are left alone.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any
lazy import asyncio

from .._running import current, inside

if TYPE_CHECKING:
    from ._tasks import Task

_CALLBACKS = {
    "Timeout._on_timeout",
    "_release_waiter",
    "_AsCompletedIterator._handle_timeout",
}
_MIN_PRUNE = 16


class Timer:
    def __init__(self, handle: Any, owner: Task) -> None:
        self.owner = owner
        self.when: float = handle.when()
        self.due = False
        self._expired = False
        self._handle = handle
        self._callback = partial(handle._callback, *handle._args)

    @property
    def active(self) -> bool:
        return not (self._expired or self._handle.cancelled())

    def expire(self) -> None:
        if self.active:
            self._expired = True
            self._handle.cancel()
            self._callback()

    def expire_soon(self, then: Callable[[], None]) -> None:
        loop = self.owner.get_loop()
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(self.expire, context=self._handle._context)
            loop.call_soon_threadsafe(then, context=self._handle._context)


class Timers:
    """Those of one handler."""

    def __init__(self) -> None:
        self.new: list[Timer] = []
        """Those that the run has not looked at."""
        self.on_due: Callable[[Timer], None] = Timer.expire
        self._prune_at = _MIN_PRUNE

    def add(self, handle: Any, owner: Task) -> None:
        if len(self.new) >= self._prune_at:
            self.new = [timer for timer in self.new if timer.active]
            self._prune_at = 2 * len(self.new) + _MIN_PRUNE
        timer = Timer(handle, owner)
        self.new.append(timer)
        handle._callback = self._fire
        handle._args = (timer,)

    def take(self) -> list[Timer]:
        taken = self.new
        self.new = []
        return taken

    def _fire(self, timer: Timer) -> None:
        timer.due = True
        self.on_due(timer)


def install(loop: Any) -> None:
    if not isinstance(loop, asyncio.BaseEventLoop):
        return
    inner = loop.call_at

    def call_at(*args: Any, **options: Any) -> asyncio.TimerHandle:
        handle = inner(*args, **options)
        if _is_timeout(handle):
            _intercept(handle, asyncio.current_task(loop))
        return handle

    vars(loop)["call_at"] = call_at


def adopt(loop: Any, waiting: dict[object, Task]) -> None:
    """Intercept the timers from before `install`. `waiting` has the loop's tasks by the future that each awaits."""
    for handle in filter(_is_timeout, getattr(loop, "_scheduled", ())):
        _intercept(handle, waiting.get(handle._args[0]) if handle._args else None)


def _is_timeout(handle: Any) -> bool:
    return getattr(handle._callback, "__qualname__", "") in _CALLBACKS


def _intercept(handle: Any, creator: Task | None) -> None:
    job = handle._context.get(current)
    owner = getattr(getattr(handle._callback, "__self__", None), "_task", creator)
    if owner and job and job._tasks and not handle._context.get(inside):
        job._tasks.timers.add(handle, owner)
