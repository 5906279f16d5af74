"""Concurrent adds share requests, and so do the records of steps. A lone one is sent at once, by its own thread."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING
lazy import asyncio

from .. import _threads, _wire
from ..errors import ServerError
from ._shared import Caller, Outcome, Shared
from ._sizes import MAX_BYTES, MAX_TASKS, Answer, fitting

if TYPE_CHECKING:
    from .._transport._http import Transport

_MAX_REQUESTS = 2
_SLOW_SECONDS = 0.5
"""A request that takes longer is slow: it may be waiting for a partition that others do not need."""


class _Request:
    """A request in progress, with its retries."""

    shared: Shared | None = None
    """Set if its tasks can be sent apart."""
    fullness = 1.0

    def __init__(self, specs: list[bytes]) -> None:
        self.specs = specs
        self.started = time.monotonic()

    def weigh(self) -> None:
        specs = self.shared.unanswered() if self.shared else self.specs
        self.fullness = min(max(len(specs) / MAX_TASKS, sum(map(len, specs)) / MAX_BYTES), 1)


class Adds:
    """The adds to one queue, or to the sticky queue of one worker."""

    _action = "/tasks:add"
    _start = b'{"tasks":['
    _hedges = True

    def __init__(self, transport: Transport, queue: str, sticky_worker: str) -> None:
        self._transport = transport
        self._path = transport.path(queue, self._action)
        self._end = b'],"stickyWorker":%b}' % _wire.encode(sticky_worker) if sticky_worker else b"]}"
        self._lock = threading.Lock()
        self._waiting: deque[Caller] = deque()
        self._senders = 0
        """The threads that send, except those whose request is slow."""
        self._requests: set[_Request] = set()
        self._slow: set[_Request] = set()
        self._watching = False
        self._slow_after = min(_SLOW_SECONDS, transport.settings.request_timeout / 4)
        self._sticky = bool(sticky_worker)

    def add(self, spec: bytes) -> _wire.Item:
        request = None
        with self._lock:
            if self._senders == 0 and self._has_room():
                self._senders = 1
                request = _Request([spec])
                self._requests.add(request)
        if not request:
            waiter: _threads.Blocked[_wire.Item] = _threads.Blocked()
            self.enqueue([(spec, waiter)])
            return waiter.wait()
        try:
            [answer] = self._send(request.specs)
        finally:
            with self._lock:
                self._end_request(request)
                self._start_sender()
        if isinstance(answer, ServerError):
            raise answer
        return answer

    def add_async(self, spec: bytes) -> asyncio.Future[_wire.Item]:
        waiter = _threads.future()
        self.enqueue([(spec, waiter)])
        return waiter

    def add_many(self, specs: Sequence[bytes]) -> list[Answer]:
        from ._batch import BatchAdd

        return BatchAdd(self._transport, self._path, self._body, specs).run()

    def enqueue(self, callers: Sequence[Caller]) -> None:
        with self._lock:
            self._waiting.extend(callers)
            self._start_sender()
            if not self._watching:
                _threads.start(self._watch)
                self._watching = True

    def _has_room(self) -> bool:
        """A slow request counts by how full it is, so a slow server does not get ever more. Needs the lock."""
        if not self._slow:
            return self._senders < _MAX_REQUESTS
        return self._senders + sum(request.fullness for request in self._slow) < _MAX_REQUESTS

    def _start_sender(self) -> None:
        """Needs the lock."""
        if self._waiting and self._has_room():
            _threads.start(self._drain)
            self._senders += 1

    def _end_request(self, request: _Request) -> None:
        """Needs the lock."""
        self._senders -= request in self._requests
        self._requests.discard(request)
        self._slow.discard(request)

    def _watch(self) -> None:
        """Take slow requests out of the way, for as long as callers wait for each other."""
        while True:
            time.sleep(self._slow_after / 5)
            with self._lock:
                for request in [r for r in self._requests if time.monotonic() - r.started >= self._slow_after]:
                    self._end_request(request)
                    self._slow.add(request)
                    if request.shared:
                        _threads.start(partial(request.shared.hedge, self._slow_after))
                for request in self._slow:
                    request.weigh()
                self._start_sender()
                if not self._waiting and not any(request.shared for request in self._requests):
                    self._watching = False
                    return

    def _drain(self) -> None:
        while True:
            with self._lock:
                taken = [self._waiting.popleft() for _ in range(fitting(spec for spec, _ in self._waiting))]
                if not taken:
                    self._senders -= 1
                    return
                shared = Shared(taken, self._send_once, self._transport.may_hedge)
                request = _Request([spec for spec, _ in taken])
                if self._hedges and not self._sticky and len(taken) > 1:  # A sticky queue has one partition.
                    request.shared = shared
                self._requests.add(request)
            shared.finish(self._outcomes(request))
            with self._lock:
                self._end_request(request)
                if not self._has_room():
                    return
                self._senders += 1

    def _outcomes(self, request: _Request) -> Sequence[Outcome]:
        try:
            answers = self._send(request.specs)
            # This error is not retried, and may be that of one partition.
            if request.shared and isinstance(answers[0], ServerError) and answers[0].reason == "STORAGE_FAILED":
                request.shared.send_apart(self._transport.settings.request_timeout)
        except Exception as error:  # A token source can raise anything.
            return [error] * len(request.specs)
        return answers

    def _send(self, specs: Sequence[bytes]) -> list[Answer]:
        return self._transport.batch(self._path, specs, self._body)

    def _send_once(self, spec: bytes, timeout: float) -> Outcome:
        from .._transport._http import _decode_items, item_error
        from .._transport._pool import Interrupt

        try:
            deadline = time.monotonic() + timeout
            data = self._transport.request(
                "POST", self._path, self._body([spec]), deadline=deadline, interrupt=Interrupt()
            )
            [item] = _decode_items(data).results
        except Exception as error:
            return error
        return item if item.error is None else item_error(item.error)

    def _body(self, specs: Sequence[bytes]) -> bytes:
        return self._start + b",".join(specs) + self._end


class Records(Adds):
    """The steps of the tasks of one partition."""

    _action = "/tasks:record"
    _start = b'{"records":['
    _hedges = False

    def send(self, specs: Sequence[bytes]) -> list[Answer]:
        """Send the records of one task in their order."""
        from .._transport._http import retryable

        if len(specs) == 1:
            try:
                return [self.add(specs[0])]
            except ServerError as error:
                return [error]
        answers: list[Answer] = []
        while rest := specs[len(answers) :]:
            answers += self._send(rest[: fitting(iter(rest))])
            if isinstance(last := answers[-1], ServerError) and retryable(last):
                answers += [last] * (len(specs) - len(answers))
        return answers

    def _send(self, specs: Sequence[bytes]) -> list[Answer]:
        from .._transport._http import retryable_soon

        return self._transport.batch(self._path, specs, self._body, repeats=retryable_soon)
