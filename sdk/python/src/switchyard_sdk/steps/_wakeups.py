"""Calls after a delay, or when a handler's coroutines have reacted. All runs of a process share the work."""

import contextlib
import contextvars
import functools
import heapq
import itertools
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any
lazy import asyncio

from .. import _threads
from .._running import current, inside
from ..job import Job

# A handler counts as settled after so many turns of its loop: it may spin, or the loop may hide what is ready.
_MAX_TURNS = 100


class _Alarms:
    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()
        _threads.start(self._serve)

    def add(self, at: float, fn: Callable[[], None]) -> None:
        with self._changed:
            heapq.heappush(self._due, (at, next(self._numbers), fn))
            self._changed.notify()

    def _serve(self) -> None:
        with self._changed:
            while True:
                left = self._due[0][0] - time.monotonic() if self._due else None
                if left is None or left > 0:
                    self._changed.wait(left)
                else:
                    _threads.start(heapq.heappop(self._due)[2])


@functools.cache
def _alarms(pid: int) -> _Alarms:
    return _Alarms()


def call_at(at: float, fn: Callable[[], None]) -> None:
    _alarms(os.getpid()).add(at, fn)


class _Watcher:
    """Looks at one event loop in each of its turns, while somebody waits."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[Job, Callable[[], None], int]] = deque()
        self._scheduled = False

    def add(self, loop: asyncio.AbstractEventLoop, job: Job, fn: Callable[[], None], turns: int) -> None:
        self._waiting.append((job, fn, turns))
        if not self._scheduled:
            self._scheduled = True
            soon = loop.call_soon if asyncio._get_running_loop() is loop else loop.call_soon_threadsafe
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                soon(self._look, loop, context=contextvars.Context())

    def _look(self, loop: asyncio.AbstractEventLoop) -> None:
        self._scheduled = False
        busy = _jobs_with_callbacks(loop)
        for _ in range(len(self._waiting)):
            job, fn, turns = self._waiting.popleft()
            if turns and (busy is None or job in busy):
                self.add(loop, job, fn, turns - 1)
            else:
                fn()


def _jobs_with_callbacks(loop: asyncio.AbstractEventLoop) -> set[Job | None] | None:
    ready = getattr(loop, "_ready", None)
    if ready is None:
        return None
    return {handle._context.get(current) for handle in ready.copy() if _is_reaction(handle)}


def _is_reaction(handle: Any) -> bool:
    """The work of a step's function is none, unless that is being cancelled."""
    if not handle._context.get(inside):
        return True
    cancelling = getattr(getattr(handle._callback, "__self__", None), "cancelling", None)
    return bool(cancelling and cancelling())


_watchers: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Watcher] = weakref.WeakKeyDictionary()


def when_settled(loop: asyncio.AbstractEventLoop, job: Job, fn: Callable[[], None]) -> None:
    """Call a function on the loop, once that has nothing more to run for the job outside of its steps."""
    watcher = _watchers.get(loop) or _watchers.setdefault(loop, _Watcher())
    watcher.add(loop, job, fn, _MAX_TURNS)
