"""Waiting for tasks. Coroutines share long polls, so thousands of them need few threads."""

from __future__ import annotations

import copy
import math
import threading
import time
from collections import deque
from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING, NamedTuple
lazy import asyncio

from . import _outbox, _threads, _wire
from .errors import ServerError, _Forgotten

if TYPE_CHECKING:
    from ._transport._http import Transport

_FIRST_WAIT = 2
_LONG_WAIT = 20
# From so many polls on, they are short, and take the newcomers along when they start again.
_LONG_POLLS = 32
_SHORT_WAIT = 0.25
_OUTAGE = 60
_RELAY_TIMEOUT = 60
MAX_TASKS = 1000


class Awaited(_wire.Message):
    id: str
    key: str = ""
    progress_after: str | None = None


class _Wait(NamedTuple):
    task: Awaited
    future: asyncio.Future[_wire.Item]
    since: float


def _poll_wait(waited: float) -> float:
    """Only its timeout ends a poll whose connection has silently died. So polls grow with the time already waited."""
    return min(max(waited, _FIRST_WAIT), _LONG_WAIT)


def _unrelayed(task: Awaited, error: ServerError) -> bool:
    return error.reason in ("TASK_NOT_FOUND", "QUEUE_NOT_FOUND") and _outbox.is_marked(task.id)


def _pause(error: ServerError, missing_for: float) -> float:
    """Return when to ask again for a task that no relay has added yet, or give up."""
    if missing_for >= _RELAY_TIMEOUT:
        error.add_note("If its transaction has committed, see `switchyard outbox status`.")
        raise error
    return min(0.01 + missing_for / 4, 1)


class Awaits:
    """The waits for the tasks of one queue. They return when a task is done, or with `progress` has some."""

    def __init__(self, transport: Transport, queue: str, progress: bool) -> None:
        self._transport = transport
        self._path = transport.path(queue, "/tasks:await")
        self._progress = progress
        self._lock = threading.Lock()
        self._waiting: deque[_Wait] = deque()
        self._polls = 0

    def wait(self, tasks: Sequence[Awaited], until: float = math.inf) -> list[_wire.Item]:
        """Wait for all tasks, and return what is known of them, at the latest at `until`."""
        known = [_wire.Item()] * len(tasks)
        rest = list(range(len(tasks)))
        missed: dict[int, float] = {}
        began = time.monotonic()
        while rest:
            pause = 0.0
            wait = min(max(until - time.monotonic(), 0), _poll_wait(time.monotonic() - began))
            some = rest[:MAX_TASKS]
            rest = rest[MAX_TASKS:]
            ended = False
            for i, answer in zip(some, self._poll([tasks[i] for i in some], wait, every=True), strict=True):
                if isinstance(answer, ServerError):
                    if _unrelayed(tasks[i], answer):
                        now = time.monotonic()
                        pause = min(_pause(answer, now - missed.setdefault(i, now)), until - now)
                    elif not self._passing(answer, began) or time.monotonic() >= until:
                        raise answer
                elif self._over(tasks[i], answer):
                    known[i] = answer
                    ended = True
                    continue
                else:
                    known[i] = answer
                rest.append(i)
            if not ended and time.monotonic() >= until:
                break
            if pause > 0 and not ended:
                time.sleep(pause)
        return known

    def wait_async(self, task: Awaited) -> Awaitable[_wire.Item]:
        return self._join_on_arrival(task) if _outbox.is_marked(task.id) else self._join(task)

    async def _join_on_arrival(self, task: Awaited) -> _wire.Item:
        missed = math.inf
        while True:
            try:
                return await self._join(task)
            except ServerError as error:
                if not _unrelayed(task, error):
                    raise
                now = time.monotonic()
                missed = min(missed, now)
                await asyncio.sleep(_pause(error, now - missed))

    def _join(self, task: Awaited) -> asyncio.Future[_wire.Item]:
        waiter = _threads.future()
        with self._lock:
            self._waiting.append(_Wait(task, waiter, time.monotonic()))
            if self._polls >= _LONG_POLLS and len(self._waiting) % MAX_TASKS:
                return waiter
            self._polls += 1
        _threads.start(self._serve)
        return waiter

    def _serve(self) -> None:
        mine: list[_Wait] = []
        joined_at = time.monotonic()
        while True:
            with self._lock:
                short = self._polls >= _LONG_POLLS
                if self._waiting:
                    joined_at = time.monotonic()
                while self._waiting and len(mine) < MAX_TASKS:
                    mine.append(self._waiting.popleft())
                mine = [w for w in mine if not w.future.done() and not w.future.get_loop().is_closed()]
                if not mine and not self._waiting:
                    self._polls -= 1
                    return
                crowded = bool(self._waiting)
                self._polls += crowded
            if crowded:
                _threads.start(self._serve)
            if mine:
                mine = self._step(mine, _SHORT_WAIT if short else _poll_wait(time.monotonic() - joined_at))

    def _step(self, waits: list[_Wait], wait: float) -> list[_Wait]:
        """Poll once, and return the waits that go on."""
        answers: Sequence[_wire.Item | Exception]
        try:
            answers = self._poll([one.task for one in waits], wait, every=False)
        except Exception as error:  # A token source can raise anything.
            answers = [error] * len(waits)
        rest = []
        over = []
        for one, answer in zip(waits, answers, strict=True):
            if self._over(one.task, answer) if isinstance(answer, _wire.Item) else not self._passing(answer, one.since):
                over.append((one.future, copy.copy(answer) if isinstance(answer, ServerError) else answer))
            else:
                rest.append(one)
        _threads.resolve(over)
        return rest

    def _poll(self, tasks: Sequence[Awaited], wait: float, every: bool) -> list[_wire.Item | ServerError]:
        options = {"wait": _wire.duration(wait), "all": every, "withProgress": self._progress}
        answers = self._transport.batch(
            self._path,
            tasks,
            lambda tasks: _wire.encode({"tasks": tasks, **options}),
            wait=wait,
            deadline=min(self._transport.deadline(wait), time.monotonic() + wait + 2) if wait else None,
        )
        advice = "if it has ended, its result has expired; raise keep_result"
        return [
            _Forgotten(a.reason, f"{a.message}; {advice}", a.metadata)
            if isinstance(a, ServerError) and a.reason == "TASK_NOT_FOUND"
            else a
            for a in answers
        ]

    def _over(self, task: Awaited, answer: _wire.Item) -> bool:
        progress = answer.task.progress if self._progress and answer.task else None
        return answer.done or (progress is not None and progress.updated_at != task.progress_after)

    def _passing(self, error: Exception, since: float) -> bool:
        """A wait outlasts restarts and failovers, but not an outage. Like any call, it has at least its timeout."""
        from ._transport._http import retryable

        until = max(self._transport.reached_at + _OUTAGE, since) + self._transport.settings.request_timeout
        return isinstance(error, ServerError) and retryable(error) and time.monotonic() < until
