"""The tasks that one channel holds: threads poll for them, and a process renews their leases."""

import atexit
import logging
import math
import operator
import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .. import _wire
from .._execution.report import Outcome
from .._transport._http import Transport, retryable
from .._transport._pool import Interrupt
from .._transport._retries import backoff
from ..errors import ServerError
from ..worker.poll_sender import FLUSH_SECONDS, PollSender
from ..worker.renewer import Renewer
from . import config, hooks, messages
from .order import Order, Rank
from .outbox import Outbox

log = logging.getLogger("switchyard.celery")

RELEASED = Outcome(0, "released")

_FOREIGN = Outcome(
    0, "dead", error=_wire.ErrorParts("InvalidPayload", "Celery reads this queue, and has not sent this")
)
_RANK = operator.attrgetter("rank")
_POLL_WAIT = 20
_POLL_TASKS = 100
_STOP_SECONDS = 5
_WATCH_PAUSE = 0.2
_WATCH_WAIT = 0.5


@dataclass
class Held:
    queue: str
    task: _wire.Leased
    message: messages.Message
    rank: Rank = (0, 0)
    watched: bool = True


class Inbox:
    """It belongs to one process. `wake` is called, from any thread, when `take` may have something new."""

    def __init__(self, http: Transport, options: config.Options, prefetch: int, wake: Callable[[], None]) -> None:
        self.pid = os.getpid()
        self.outbox = Outbox(http)
        self._http = http
        self._lease_time = options.lease_time
        self._prefetch = prefetch
        self._wake = wake
        self._polls = PollSender(http)
        self._order = Order(options)
        self._watched: set[str] = set()
        self._changed = threading.Condition()
        self._held: dict[str, Held] = {}
        self._waiting: dict[str, Held] = {}
        """Those of `_held` that no consumer has seen. Both go by lease token, the oldest first."""
        self._ranks: set[Rank] = set()
        """At least those of `_waiting`. Usually there is one, which saves looking at each task."""
        self._pollers: dict[str, tuple[threading.Thread, Interrupt]] = {}
        self._taking = False
        """Polls begin with the first `take`. Kombu names its queues one by one, and a rank depends on all of them."""
        self._refusal: ServerError | None = None
        self._closed = threading.Event()
        self._renewer = Renewer(http.settings, options.lease_time)
        threading.Thread(target=self._keep, name="switchyard-leases", daemon=True).start()
        atexit.register(self.close)

    def __len__(self) -> int:
        return len(self._waiting)

    def limit(self, prefetch: int) -> None:
        with self._changed:
            self._prefetch = prefetch
            self._notify()

    def consume(self, queue: str) -> None:
        with self._changed:
            if queue not in self._pollers:
                stop = Interrupt()
                thread = threading.Thread(target=self._poll, args=(queue, stop), name="switchyard-poll", daemon=True)
                self._pollers[queue] = thread, stop
                self._order.add(queue)
                thread.start()
                self._wake()
            if queue not in self._watched:
                self._watched.add(queue)
                threading.Thread(target=self._watch, args=(queue,), name="switchyard-watch", daemon=True).start()

    def cancel(self, queue: str) -> None:
        with self._changed:
            if queue not in self._pollers:
                return
            thread, stop = self._pollers.pop(queue)
            stop.fire()
            self._polls.abandon_open(stop)
            self._order.remove(queue)
            self._notify()
            for token in [token for token, held in self._waiting.items() if held.queue == queue]:
                self.settle(token, RELEASED)
        thread.join(_STOP_SECONDS)

    def take(self) -> Held | None:
        with self._changed:
            if self._pollers and not self._taking:
                self._taking = True
                self._changed.notify_all()
            if refusal := self._refusal:
                self._refusal = None
                raise refusal
            if not self._waiting or 0 < self._prefetch <= len(self._held) - len(self._waiting):
                return None
            waiting = self._waiting.values()
            held = min(waiting, key=_RANK) if len(self._ranks) > 1 else next(iter(waiting))
            if (bar := self._order.bar) and held.rank > bar:
                return None
            if not self._prefetch:
                self._changed.notify_all()
            return self._waiting.pop(held.task.lease_token)

    def get(self, queue: str) -> Held | None:
        """Fetch one task without waiting."""
        self.outbox.flush()
        while tasks := self._polls.send_until_answered(queue, self._request(), 0).tasks:
            if held := self._hold(queue, tasks[0]):
                return held
        return None

    def settle(self, token: str, outcome: Outcome) -> None:
        with self._changed:
            self._waiting.pop(token, None)
            if held := self._held.pop(token, None):
                self._renewer.drop(token)
                self.outbox.add(held.queue, held.task, outcome)
                self._notify()

    def close(self) -> None:
        """Give back what is held, and wait for the server to confirm all."""
        atexit.unregister(self.close)
        if self.pid != os.getpid():
            return
        for queue in list(self._pollers):
            self.cancel(queue)
        for token in list(self._held):
            self.settle(token, RELEASED)
        self._closed.set()
        with self._changed:
            self._renewer.close()
        self._polls.flush(FLUSH_SECONDS)
        self.outbox.flush()

    def _notify(self) -> None:
        self._changed.notify_all()
        if self._waiting:
            self._wake()

    def _room(self) -> int:
        return self._prefetch - len(self._held) if self._prefetch else _POLL_TASKS - len(self._waiting)

    def _wanted(self, queue: str) -> int:
        """Return for how many tasks to poll. Those that wait for better ones do not keep them out."""
        room = self._room()
        bar = self._order.bar
        if bar and self._waiting and max(self._ranks) > bar:
            room += sum(held.rank > bar for held in self._waiting.values())
        if room <= 0 or not self._taking or not self._order.may_poll(queue):
            return 0
        return min(math.ceil(room / len(self._pollers)), _POLL_TASKS)

    def _poll(self, queue: str, stop: Interrupt) -> None:
        polled = False
        failures = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: stop.fired or self._wanted(queue) > 0)
                if stop.fired:
                    return
                count = self._wanted(queue)
                wait = _POLL_WAIT if self._order.ask(queue, time.monotonic()) and polled else 0
            request = self._request() | {"maxTasks": count, "queueMustExist": polled}
            try:
                tasks = self._polls.send(queue, request, wait, stop).tasks
            except ServerError as error:
                with self._changed:
                    # Only the first poll can show a wrong setup. Later, the worker keeps its tasks and tries again.
                    if not polled and not retryable(error) and error.reason != "WORKER_CANCELLED":
                        self._refusal = error
                        self._wake()
                    self._order.forget(queue)
                    self._notify()
                    failures += 1
                    if failures % 40 == 3:
                        log.warning("cannot poll queue %s, and will keep trying: %s", queue, config.advice(error))
                    self._changed.wait_for(lambda: stop.fired, error.retry_after or backoff(failures))
                continue
            polled = True
            failures = 0
            with self._changed:
                if not self._waiting:
                    self._ranks.clear()
                for task in tasks:
                    if stop.fired:
                        self.outbox.add(queue, task, RELEASED)
                    elif held := self._hold(queue, task):
                        held.rank = self._order.rank(queue, task.priority)
                        self._ranks.add(held.rank)
                        self._waiting[task.lease_token] = held
                if not stop.fired:
                    self._order.answer(queue, tasks[-1].priority if len(tasks) == count else None, time.monotonic())
                self._notify()

    def _request(self) -> dict[str, object]:
        return {
            "identity": f"{socket.gethostname()}:{self.pid}",
            "leaseTime": _wire.duration(self._lease_time),
            "heartbeatSeconds": math.ceil(self._lease_time / 2),
        }

    def _hold(self, queue: str, task: _wire.Leased) -> Held | None:
        if (message := messages.from_task(task)) is None:
            log.error("%s %s in queue %s is not a message of Celery's, and is now dead", task.kind, task.id, queue)
            self.outbox.add(queue, task, _FOREIGN)
            return None
        with self._changed:
            held = self._held[task.lease_token] = Held(queue, task, message)
            self._renewer.hold(queue, task.lease_token)
        return held

    def _keep(self) -> None:
        while not self._closed.wait(0.5):
            with self._changed:
                # Polls of several queues can together bring more than the prefetch limit.
                while self._waiting and self._room() < 0:
                    self.settle(max(reversed(self._waiting.values()), key=_RANK).task.lease_token, RELEASED)
                self._order.tick(time.monotonic())
                self._notify()
                self._renewer.revive()

    def _watch(self, queue: str) -> None:
        """Keep cancelled tasks from starting. Tasks that pass quickly cost no request."""
        path = self._http.path(queue, "/tasks:watch")
        seen = set[str]()
        while not self._closed.wait(_WATCH_PAUSE):
            with self._changed:
                held = {token for token, held in self._held.items() if held.queue == queue and held.watched}
            tokens = list(held & seen)
            seen = held
            answers = self._http.batch(path, tokens, _watch_request, wait=_WATCH_WAIT) if tokens else []
            with self._changed:
                for token, answer in zip(tokens, answers, strict=True):
                    if isinstance(answer, ServerError) and not retryable(answer) and (over := self._held.get(token)):
                        over.watched = False
                        revoked = answer.reason == "TASK_CANCELLED" and hooks.revoke(over.message)
                        if token in self._waiting and not revoked:
                            self.settle(token, RELEASED)


def _watch_request(tokens: Sequence[str]) -> bytes:
    return _wire.encode({"leaseTokens": tokens, "wait": _wire.duration(_WATCH_WAIT)})
