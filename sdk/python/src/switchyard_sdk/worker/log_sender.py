"""Sends the logs of tasks. Children hand each line over at once, so that it outlasts a crash or a kill."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .. import _reasons, _threads, _wire
from .._task_log import LogBuffer, body
from .._transport._http import Transport, retryable
from ..errors import ServerError

log = logging.getLogger("switchyard.worker")

_GAP_SECONDS = 0.1
_FLUSH_SECONDS = 2
_MAX_BYTES = 1 << 20


@dataclass
class _Queue:
    """The buffers of one queue, by lease token."""

    waiting: dict[str, LogBuffer] = field(default_factory=dict)
    sending: dict[str, LogBuffer] = field(default_factory=dict)
    flush_now: asyncio.Event = field(default_factory=asyncio.Event)
    sent: asyncio.Event = field(default_factory=asyncio.Event)

    def buffer(self, token: str, restarted: bool) -> LogBuffer:
        buffer = self.waiting.get(token) or self.waiting.setdefault(token, LogBuffer(token))
        while buffer.following:
            buffer = buffer.following
        if restarted and buffer.lines:
            buffer.following = LogBuffer(token)
            buffer = buffer.following
        buffer.restarted |= restarted
        return buffer


class LogSender:
    def __init__(
        self, transport: Transport, max_items: int, spawn: Callable[[Coroutine[Any, Any, None]], None]
    ) -> None:
        self.queues: dict[str, _Queue] = {}
        self._transport = transport
        self._max_items = max_items
        self._spawn = spawn
        self._warned = False

    def append(self, queue: str, token: str, line: _wire.Line, restarted: bool = False) -> None:
        if queue not in self.queues:
            self.queues[queue] = _Queue()
            self._spawn(self._send(queue, self.queues[queue]))
        self.queues[queue].buffer(token, restarted).append(line)

    def has(self, queue: str, token: str) -> bool:
        q = self.queues.get(queue)
        return q is not None and (token in q.waiting or token in q.sending)

    async def flush(self, queue: str, token: str) -> None:
        """Send the last lines of a task, or give them up."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FLUSH_SECONDS):
                while self.has(queue, token):
                    self.queues[queue].flush_now.set()
                    await self.queues[queue].sent.wait()
        if q := self.queues.get(queue):
            q.waiting.pop(token, None)
            q.sending.pop(token, None)

    async def _send(self, queue: str, q: _Queue) -> None:
        path = self._transport.path(queue, "/tasks:log")
        while q.waiting or q.sending:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_GAP_SECONDS):
                    await q.flush_now.wait()
            if not q.sending:
                self._take(q)
            buffers = list(q.sending.values())
            answers = await _threads.call(partial(self._transport.batch, path, buffers, body)) if buffers else []
            for buffer, answer in zip(buffers, answers, strict=True):
                if not (isinstance(answer, ServerError) and self._try_again(answer)):
                    q.sending.pop(buffer.lease_token, None)
            q.sent.set()
            q.sent.clear()
            if q.sending:
                await asyncio.sleep(0.5)
        del self.queues[queue]

    def _take(self, q: _Queue) -> None:
        size = 0
        while q.waiting and size < _MAX_BYTES and len(q.sending) < self._max_items:
            buffer = q.waiting.pop(next(iter(q.waiting)))
            q.sending[buffer.lease_token] = buffer
            size += buffer.size
        q.waiting |= {token: buffer.following for token, buffer in q.sending.items() if buffer.following}
        if q.waiting:
            q.flush_now.set()
        else:
            q.flush_now.clear()

    def _try_again(self, error: ServerError) -> bool:
        if not (retryable(error) or error.reason in _reasons.LEASE_OVER or self._warned):
            self._warned = True
            log.warning("cannot keep the logs of tasks: %s", error)
        return retryable(error)
