"""Sends what a handler writes to its streams, in batches. A writer waits for room and learns of errors."""

from __future__ import annotations

import contextvars
import os
import threading
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from . import _reasons, _threads, _wire
from .errors import Cancelled, InvalidArguments, ServerError

if TYPE_CHECKING:
    from .job import Job

_MAX_WAITING = 1 << 20
_MAX_BATCH = 256 << 10
_OVERHEAD = 16
_PAUSE = 0.2


@dataclass
class _Batch:
    stream: str
    step: str
    writer: str
    offset: int
    values: list[_wire.Value] = field(default_factory=list)
    size: int = 0
    taken: bool = False


@dataclass
class _Writer:
    """A call of a step's function, or the handler itself, in one stream."""

    id: str = field(default_factory=lambda: os.urandom(8).hex())
    written: int = 0
    last: _Batch | None = None


class StreamSender:
    """The values of one attempt that have yet to be stored. Any thread can use it."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._pid = os.getpid()
        self._changed = threading.Condition()
        self._writers: dict[tuple[str, str, int], _Writer] = {}
        self._queue: deque[_Batch] = deque()
        """The first batch is on its way."""
        self._size = 0
        self._stored = 0
        self._error: BaseException | None = None
        """It is final, since later batches must not overtake the one that has failed."""
        self._closed = False
        self._abandoned = False

    @property
    def has_room(self) -> bool:
        return self._size < _MAX_WAITING

    def add(self, stream: str, step: str, step_attempt: int, value: _wire.Value) -> None:
        """Take a value, after waiting for room."""
        if os.getpid() != self._pid:
            raise InvalidArguments("only the process of the handler can write to its streams")
        size = _OVERHEAD + len(value.json)
        with self._changed:
            self._changed.wait_for(lambda: self.has_room or self._error)
            self._raise_if_failed()
            if self._closed:
                raise InvalidArguments("cannot write to a stream after its handler has returned")
            key = stream, step, step_attempt
            writer = self._writers.get(key) or self._writers.setdefault(key, _Writer())
            batch = writer.last
            if batch is None or batch.taken or batch.size + size > _MAX_BATCH:
                batch = writer.last = _Batch(stream, step, writer.id, writer.written)
                self._queue.append(batch)
                if len(self._queue) == 1:  # A token can depend on the context.
                    _threads.start(partial(contextvars.copy_context().run, self._run))
            batch.values.append(value)
            batch.size += size
            writer.written += 1
            self._size += size

    def wait(self) -> None:
        """Wait until the values so far are stored."""
        with self._changed:
            wanted = self._stored + len(self._queue)
            self._changed.wait_for(lambda: self._stored >= wanted or self._error)
            self._raise_if_failed()

    async def flush(self, blocking: bool) -> None:
        if blocking or not self._queue:
            self.wait()
        else:
            await _threads.call(self.wait)

    async def close(self, error: BaseException | None, blocking: bool) -> None:
        """Store the rest, after a handler has ended with `error`. That goes before an error of the streams."""
        with self._changed:
            self._closed = True
        try:
            await self.flush(blocking)
        except Exception:
            if error is None:
                raise
        finally:
            self._abandoned = True

    def _raise_if_failed(self) -> None:
        if self._error:
            raise self._error

    def _run(self) -> None:
        more = True
        while more:
            with self._changed:
                batch = self._queue[0]
                batch.taken = True
            error = None
            try:
                self._send(batch)
            except BaseException as caught:
                error = caught
            with self._changed:
                self._error = error
                self._queue.popleft()
                self._size -= batch.size
                self._stored += 1
                batch.values = []
                more = bool(self._queue) and error is None
                self._changed.notify_all()

    def _send(self, batch: _Batch) -> None:
        """Keep trying for as long as the attempt lasts."""
        from ._transport._http import retryable, retryable_soon

        job = self._job
        transport = job._app.client.transport
        path = transport.path(job.queue, "/tasks:stream")
        item = {name: getattr(batch, name) for name in ("stream", "step", "writer", "offset", "values")}
        item["leaseToken"] = job._task.lease_token
        while True:
            [answer] = transport.batch(path, [item], _body, repeats=retryable_soon)
            if not isinstance(answer, ServerError):
                return
            if answer.reason in _reasons.LEASE_OVER:
                raise Cancelled("cancelled" if answer.reason == "TASK_CANCELLED" else "lease_lost")
            may_pass = retryable(answer) or answer.reason in _reasons.MENDABLE
            if self._abandoned or not (may_pass and getattr(job._host, "outlasts_outages", False)):
                raise answer
            if reason := job._host.stop_reason(job):
                raise Cancelled(reason)
            time.sleep(_PAUSE)


def _body(batches: Sequence[object]) -> bytes:
    return _wire.encode({"batches": batches})
