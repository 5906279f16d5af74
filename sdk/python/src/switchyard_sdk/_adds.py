"""Concurrent adds share requests, and so do the records of steps. A lone one is sent at once, by its own thread."""

from __future__ import annotations

import copy
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from . import _threads, _wire
from .errors import ServerError

if TYPE_CHECKING:
    import asyncio

    from ._http import Transport

_MAX_REQUESTS = 2
_MAX_TASKS = 1000
_MAX_BYTES = 2 << 20

Answer = _wire.Item | ServerError


class Adds:
    """The adds to one queue, or to the sticky queue of one worker."""

    _action, _start = "/tasks:add", b'{"tasks":['

    def __init__(self, transport: Transport, queue: str, sticky_worker: str) -> None:
        self._transport = transport
        self._path = transport.path(queue, self._action)
        self._end = b'],"stickyWorker":%b}' % _wire.encode(sticky_worker) if sticky_worker else b"]}"
        self._lock = threading.Lock()
        self._waiting: deque[tuple[bytes, _threads.Waiter[_wire.Item]]] = deque()
        self._senders = 0

    def add(self, spec: bytes) -> _wire.Item:
        with self._lock:
            alone = self._senders == 0
            self._senders += alone
        if not alone:
            waiter: _threads.Blocked[_wire.Item] = _threads.Blocked()
            self._enqueue(spec, waiter)
            return waiter.wait()
        try:
            [answer] = self._send([spec])
        finally:
            with self._lock:
                more = bool(self._waiting)
                self._senders -= not more
            if more:
                _threads.start(self._drain)
        if isinstance(answer, ServerError):
            raise answer
        return answer

    def add_async(self, spec: bytes) -> asyncio.Future[_wire.Item]:
        waiter = _threads.future()
        self._enqueue(spec, waiter)
        return waiter

    def add_many(self, specs: Sequence[bytes]) -> Iterator[Answer]:
        """Add tasks in their order. Once the server is away, the rest are not tried."""
        from ._http import retryable

        start = 0
        while start < len(specs):
            count = _fitting(iter(specs[start : start + _MAX_TASKS]))
            answers = self._send(specs[start : start + count])
            yield from answers
            start += count
            if isinstance(last := answers[-1], ServerError) and retryable(last):
                yield from [last] * (len(specs) - start)
                return

    def _enqueue(self, spec: bytes, waiter: _threads.Waiter[_wire.Item]) -> None:
        with self._lock:
            self._waiting.append((spec, waiter))
            if self._senders >= _MAX_REQUESTS:
                return
            self._senders += 1
        _threads.start(self._drain)

    def _drain(self) -> None:
        while True:
            with self._lock:
                count = _fitting(spec for spec, _ in self._waiting)
                if not count:
                    self._senders -= 1
                    return
                taken = [self._waiting.popleft() for _ in range(count)]
            answers: Sequence[_wire.Item | Exception]
            try:
                answers = self._send([spec for spec, _ in taken])
            except Exception as error:  # A token source can raise anything.
                answers = [error] * count
            # Each caller gets an exception of its own, to which it adds its task's ID.
            _threads.resolve(
                (waiter, copy.copy(answer) if isinstance(answer, ServerError) else answer)
                for (_, waiter), answer in zip(taken, answers, strict=True)
            )

    def _send(self, specs: Sequence[bytes]) -> list[Answer]:
        return self._transport.batch(self._path, specs, lambda specs: self._start + b",".join(specs) + self._end)


class Records(Adds):
    """The steps of the tasks of one queue."""

    _action, _start = "/tasks:record", b'{"records":['


def _fitting(specs: Iterator[bytes]) -> int:
    """Return how many of the first tasks go into one request."""
    count = size = 0
    for spec in specs:
        size += len(spec)
        if count == _MAX_TASKS or (count and size > _MAX_BYTES):
            break
        count += 1
    return count
