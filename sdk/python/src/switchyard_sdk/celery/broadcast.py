"""Sends a message to all who listen.

A listener's short-lived queue is a kind of its own in the queue `kombu.broadcast`. Its bindings are delayed tasks in
`kombu.bindings`, which it keeps replacing. Both expire, so nobody has to clean up after a listener that dies.
"""

import contextlib
import hashlib
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from .. import _strict, _wire
from .._ids import new_id
from .._transport._http import retryable
from ..app import App
from ..errors import ServerError
from . import messages, names

log = logging.getLogger("switchyard.celery")

LIFETIME = 60
"""The seconds for which a binding or a message lasts."""

_MAX_EVENTS = 10_000
_EVENT_PAUSE = 0.1
_MAX_AWAITED = 1000
_COMMAND_WAIT = 0.2


class Binding(NamedTuple):
    exchange: str
    pattern: str


class Post(NamedTuple):
    exchange: str
    routing_key: str
    message: messages.Message


def reply_address(exchange: str, routing_key: str) -> str:
    """Both ends can work it out, so a reply needs no binding."""
    return "reply-" + hashlib.sha256(f"{exchange} {routing_key}".encode()).hexdigest()[:24]


class Broadcast:
    """It belongs to one process."""

    def __init__(self, app: App, prefix: str) -> None:
        self.pid = os.getpid()
        self.app = app
        self.queue = prefix + "kombu.broadcast"
        self._bindings = prefix + "kombu.bindings"
        self._lock = threading.Lock()
        self._events: deque[Post] = deque(maxlen=_MAX_EVENTS)
        self._sending = False
        self._refused_until = 0.0

    def bind(self, address: str, bindings: Iterable[Binding]) -> None:
        self._replace(address, bindings, delay=f"{LIFETIME}s", timeToLive=f"{LIFETIME + 1}s")

    def unbind(self, address: str, bindings: Iterable[Binding]) -> None:
        self._replace(address, bindings, timeToLive="0.001s")

    def send(self, posts: Sequence[Post]) -> list[str]:
        """Return the IDs of the copies."""
        bound = {exchange: self._bound(exchange) for exchange in {post.exchange for post in posts}}
        copies = [
            messages.to_copy(post.message, address, LIFETIME)
            for post in posts
            for address in {to for to, pattern in bound[post.exchange] if names.matches(pattern, post.routing_key)}
        ]
        return self._add(self.queue, copies)

    def command(self, post: Post) -> None:
        """Send, and wait briefly until all have it, so that the caller's next task does not overtake a revoke."""
        if ids := self.send([post])[:_MAX_AWAITED]:
            http = self.app.client.transport
            request = {"tasks": [{"id": id} for id in ids], "all": True, "wait": _wire.duration(_COMMAND_WAIT)}
            with contextlib.suppress(ServerError):
                http.json("POST", http.path(self.queue, "/tasks:await"), request)

    def reply(self, post: Post) -> None:
        address = reply_address(post.exchange, post.routing_key)
        self._add(self.queue, [messages.to_copy(post.message, address, LIFETIME)])

    def send_event(self, post: Post) -> None:
        """Send in the background, or not at all. An event must not hold up a task."""
        if time.monotonic() < self._refused_until:
            return
        with self._lock, contextlib.suppress(RuntimeError):  # An interpreter that is exiting starts no thread.
            self._events.append(post)
            if not self._sending:
                threading.Thread(target=self._send_events, name="switchyard-events", daemon=False).start()
                self._sending = True

    def warn(self, refusal: ServerError) -> None:
        _strict.warn(
            f"cannot broadcast ({refusal.reason}), which revoke, inspect and events depend on; "
            f"it takes the queues {self.queue} and {self._bindings}, and the rights add, work and read on them"
        )

    def _send_events(self) -> None:
        while True:
            with self._lock:
                posts = list(self._events)
                self._events.clear()
                if not posts:
                    self._sending = False
                    return
            try:
                self.send(posts)
            except ServerError as error:
                if error.reason in ("ACCESS_DENIED", "QUEUE_NOT_FOUND"):
                    self._refused_until = time.monotonic() + LIFETIME
                    self.warn(error)
                else:
                    log.log(logging.DEBUG if retryable(error) else logging.WARNING, "events are lost: %s", error)
            except Exception:
                log.exception("events are lost")
            time.sleep(_EVENT_PAUSE)

    def _replace(self, address: str, bindings: Iterable[Binding], **times: str) -> None:
        # Unlike a payload, a unique value can be seen with the right `read`.
        tasks = [
            {"kind": exchange, "unique": {"value": f"{address} {n} {pattern}", "mode": "MODE_REPLACE"}}
            for n, (exchange, pattern) in enumerate(bindings)
        ]
        self._add(self._bindings, [_wire.encode({"id": new_id(), **task, **times}) for task in tasks])

    def _bound(self, exchange: str) -> list[tuple[str, str]]:
        """Return the address and the pattern of each binding."""
        path = self.app.client.transport.path(self._bindings, "/tasks")
        query: dict[str, Any] = {"filter.states": "TASK_STATE_DELAYED", "filter.kinds": exchange, "pageSize": 1000}
        try:
            values = [task.get("unique", "").split(" ", 2) for task in self.app.queues._pages(path, "tasks", query)]
        except ServerError as error:
            if error.reason == "QUEUE_NOT_FOUND":
                return []
            raise
        return [(value[0], value[2]) for value in values if len(value) == 3]

    def _add(self, queue: str, tasks: list[bytes]) -> list[str]:
        ids = []
        for answer in self.app.client.adds(queue, "").add_many(tasks) if tasks else ():
            if isinstance(answer, ServerError):
                raise answer
            ids.append(answer.id)
        return ids
