"""Sends polls with IDs, and abandons those that fail, so that their tasks go back without losing an attempt."""

import contextlib
import itertools
import logging
import math
import os
import threading
import time
from collections.abc import Mapping
from functools import partial

from .. import _threads, _wire
from .._transport._http import FAILOVER_SECONDS, Transport, retryable
from .._transport._pool import Interrupt
from .._transport._retries import backoff
from ..errors import ServerError, Unavailable
from .reports import try_timeout

log = logging.getLogger("switchyard.worker")

FLUSH_SECONDS = 10
"""How long a worker that stops tries to abandon its polls. It covers a change of master."""

_FEATURE = "poll_ids"
_FEATURE_CHECK_SECONDS = 10
_MAX_IDS = 1000
_ABANDON_SECONDS = 15
_GRACE_SECONDS = 10
_MAX_PROMISE = 3600
# Only its timeout ends a poll at a node that has fallen silent. So polls are short while their queue has had tasks.
_BUSY_WAIT = 2
_BUSY_SECONDS = 60
_SLOW_SECONDS = 60
"""For how long polls get all of their grace after one was late."""


class PollSender:
    """Any thread can call its methods. Without `features`, it asks the server before the first poll."""

    def __init__(self, transport: Transport, features: list[str] | None = None, sticky_worker: str = "") -> None:
        self._transport = transport
        self._sticky_worker = sticky_worker
        self._features = features
        self._checked_at = time.monotonic()
        timeout = transport.settings.request_timeout
        self._grace = min(timeout, max(timeout / 3, _GRACE_SECONDS))
        """How long after its wait a poll is given up."""
        self._slow_until = -math.inf
        self._prefix = os.urandom(8).hex()
        self._numbers = itertools.count()
        self._busy_until: dict[str, float] = {}
        self._changed = threading.Condition()
        self._open: dict[str, tuple[str, Interrupt]] = {}
        """The queue and the interrupt of each poll that is under way."""
        self._lost: dict[str, list[str]] = {}
        """The IDs to abandon, by queue. Each entry has a thread."""
        self._stopped = False

    def send(self, queue: str, request: Mapping[str, object], wait: float, interrupt: Interrupt) -> _wire.Polled:
        """Poll once, unless the polls of `interrupt` have been stopped."""
        if time.monotonic() < self._busy_until.get(queue, 0):
            wait = min(wait, _BUSY_WAIT)
        if not self.has_feature(_FEATURE):
            return self._post(queue, request, wait, self._grace, interrupt)
        poll_id = f"{self._prefix}{next(self._numbers):x}"
        promise = min(wait + self._grace + _ABANDON_SECONDS, _MAX_PROMISE)
        request = {**request, "pollId": poll_id, "abandonSeconds": math.ceil(promise)}
        with self._changed:
            # Its thread may start after a stop, which has then abandoned only the polls before it.
            if self._stopped or interrupt.fired:
                raise Unavailable("polling has stopped")
            self._open[poll_id] = queue, interrupt
        lost = True
        # A late poll has probably lost its connection, and is cheap to abandon. If the server is slow, the next waits.
        start = time.monotonic()
        grace = self._grace if start < self._slow_until else min(self._grace, FAILOVER_SECONDS)
        try:
            polled = self._post(queue, request, wait, grace, interrupt)
            lost = polled.abandon
            return polled
        finally:
            if time.monotonic() > start + wait + FAILOVER_SECONDS / 2:
                self._slow_until = time.monotonic() + _SLOW_SECONDS
            with self._changed:
                if self._open.pop(poll_id, None) and lost:
                    self._abandon(queue, poll_id)

    def send_until_answered(self, queue: str, request: Mapping[str, object], wait: float) -> _wire.Polled:
        """Poll with retries, like any other request. Each try has an ID of its own."""
        deadline = self._transport.deadline(wait)
        failures = 0
        while True:
            pause = backoff(failures)
            try:
                polled = self.send(queue, request, wait, Interrupt())
                if not polled.abandon or time.monotonic() >= deadline:
                    return polled
            except ServerError as error:
                pause = error.retry_after or pause
                if not retryable(error) or time.monotonic() + pause >= deadline:
                    raise
            failures += 1
            time.sleep(pause)

    def abandon_open(self, interrupt: Interrupt | None = None) -> None:
        """Abandon the open polls and refuse later ones: all, or those of one interrupt that has fired.

        No task that they still bring may start.
        """
        with self._changed:
            self._stopped |= interrupt is None
            for poll_id, (queue, its_interrupt) in self._open.copy().items():
                if interrupt in (None, its_interrupt):
                    del self._open[poll_id]
                    self._abandon(queue, poll_id)

    @property
    def flushed(self) -> bool:
        """The server has taken all abandoned polls."""
        return not self._lost

    def flush(self, timeout: float) -> None:
        """Wait for that, or give them up."""
        with self._changed:
            if not self._changed.wait_for(lambda: self.flushed, timeout):
                log.warning("cannot abandon the last polls; if they were given tasks, these lose an attempt")
                self._lost.clear()

    def _post(
        self, queue: str, request: Mapping[str, object], wait: float, grace: float, interrupt: Interrupt
    ) -> _wire.Polled:
        transport = self._transport
        body = _wire.encode({**request, "wait": _wire.duration(wait)})
        path = transport.path(queue, "/tasks:poll")
        deadline = time.monotonic() + wait + grace
        data = transport.request("POST", path, body, wait=wait, deadline=deadline, interrupt=interrupt)
        polled = transport.parse(data, _wire.decode_polled)
        if polled.tasks:
            self._busy_until[queue] = time.monotonic() + _BUSY_SECONDS
        return polled

    def has_feature(self, name: str) -> bool:
        """An older server refuses the fields. It may be upgraded while the worker runs."""
        if self._features is None:
            self._check_feature()
        elif name not in self._features and time.monotonic() > self._checked_at + _FEATURE_CHECK_SECONDS:
            self._checked_at = time.monotonic()
            _threads.start(self._check_feature_quietly)
        return name in (self._features or ())

    def _check_feature(self) -> None:
        self._features = self._transport.server_info(time.monotonic() + self._grace).features

    def _check_feature_quietly(self) -> None:
        with contextlib.suppress(ServerError):
            self._check_feature()

    def _abandon(self, queue: str, poll_id: str) -> None:
        """The caller holds the lock."""
        ids = self._lost.setdefault(queue, [])
        if len(ids) >= _MAX_IDS:  # Polls lose tasks when an outage begins or ends, and get none while it lasts.
            del ids[_MAX_IDS // 2]
        ids.append(poll_id)
        if len(ids) == 1:
            try:
                _threads.start(partial(self._send_lost, queue, ids))
            except RuntimeError:  # An interpreter that is exiting starts no thread.
                self._try_to_abandon(queue, self._lost.pop(queue), 0)

    def _send_lost(self, queue: str, ids: list[str]) -> None:
        failures = 0
        while self._lost.get(queue) is ids:
            # Each try has the newest ones too: while one partition is down, the others still release their tasks.
            sent = ids.copy()
            if not self._try_to_abandon(queue, sent, failures):
                failures += 1
                time.sleep(backoff(failures))
                continue
            with self._changed:
                ids[:] = [poll_id for poll_id in ids if poll_id not in sent]
                if not ids and self._lost.get(queue) is ids:
                    del self._lost[queue]
                    self._changed.notify_all()

    def _try_to_abandon(self, queue: str, ids: list[str], failures: int) -> bool:
        """Report whether the server has taken them, or refused them for good."""
        path = self._transport.path(queue, "/polls:abandon")
        body = _wire.encode({"pollIds": ids, "stickyWorker": self._sticky_worker})
        timeout = min(try_timeout(self._transport, failures), FLUSH_SECONDS)
        try:
            self._transport.request("POST", path, body, deadline=time.monotonic() + timeout, interrupt=Interrupt())
        except ServerError as error:
            log.debug("cannot abandon polls of queue %s: %s", queue, error)
            return not retryable(error) and error.reason != "STORAGE_FAILED"
        return True
