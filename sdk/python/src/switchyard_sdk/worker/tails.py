"""Sends the logs of tasks. Children hand each line over at once, so that it outlasts a crash or a kill."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .. import _reasons, _threads, _wire
from .._http import Transport, retryable
from .._task_log import Tail, body
from ..errors import ServerError

log = logging.getLogger("switchyard.worker")

_GAP_SECONDS = 0.1
_FLUSH_SECONDS = 2
_MAX_BYTES = 1 << 20


@dataclass
class _Queue:
    """The tails of one queue, by lease token."""

    waiting: dict[str, Tail] = field(default_factory=dict)
    sending: dict[str, Tail] = field(default_factory=dict)
    hurry: asyncio.Event = field(default_factory=asyncio.Event)
    sent: asyncio.Event = field(default_factory=asyncio.Event)

    def tail(self, token: str, restarted: bool) -> Tail:
        tail = self.waiting.get(token) or self.waiting.setdefault(token, Tail(token))
        while tail.following:
            tail = tail.following
        if restarted and tail.lines:
            tail.following = Tail(token)
            tail = tail.following
        tail.restarted |= restarted
        return tail


class Tails:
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
        self.queues[queue].tail(token, restarted).append(line)

    def has(self, queue: str, token: str) -> bool:
        q = self.queues.get(queue)
        return q is not None and (token in q.waiting or token in q.sending)

    async def flush(self, queue: str, token: str) -> None:
        """Send the last lines of a task, or give them up."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FLUSH_SECONDS):
                while self.has(queue, token):
                    self.queues[queue].hurry.set()
                    await self.queues[queue].sent.wait()
        if q := self.queues.get(queue):
            q.waiting.pop(token, None)
            q.sending.pop(token, None)

    async def _send(self, queue: str, q: _Queue) -> None:
        path = self._transport.path(queue, "/tasks:log")
        while q.waiting or q.sending:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_GAP_SECONDS):
                    await q.hurry.wait()
            if not q.sending:
                self._take(q)
            tails = list(q.sending.values())
            answers = await _threads.call(partial(self._transport.batch, path, tails, body)) if tails else []
            for tail, answer in zip(tails, answers, strict=True):
                if not (isinstance(answer, ServerError) and self._try_again(answer)):
                    q.sending.pop(tail.lease_token, None)
            q.sent.set()
            q.sent.clear()
            if q.sending:
                await asyncio.sleep(0.5)
        del self.queues[queue]

    def _take(self, q: _Queue) -> None:
        size = 0
        while q.waiting and size < _MAX_BYTES and len(q.sending) < self._max_items:
            tail = q.waiting.pop(next(iter(q.waiting)))
            q.sending[tail.lease_token] = tail
            size += tail.size
        q.waiting |= {token: tail.following for token, tail in q.sending.items() if tail.following}
        if q.waiting:
            q.hurry.set()
        else:
            q.hurry.clear()

    def _try_again(self, error: ServerError) -> bool:
        if not (retryable(error) or error.reason in _reasons.LEASE_OVER or self._warned):
            self._warned = True
            log.warning("cannot keep the logs of tasks: %s", error)
        return retryable(error)
