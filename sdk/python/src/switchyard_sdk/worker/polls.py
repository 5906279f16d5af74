"""Sends the polls that `demand` has planned."""

import logging
import math
import os
import socket
import time
from collections.abc import Callable

from msgspec import Raw

from .. import _features, _reasons, _threads, _wire
from .._transport._http import Transport, retryable
from .._transport._pool import Interrupt
from .._transport._retries import backoff
from ..errors import ServerError
from .demand import Poll, Subscription
from .leases import HEARTBEAT
from .options import WorkerOptions
from .poll_sender import PollSender
from .reports import Piggybacked, Reports

log = logging.getLogger("switchyard.worker")

# Completions that are piggybacked on a poll are confirmed only when it ends.
_PIGGYBACK_WAIT = 0.05
_PIGGYBACK_PAUSE = 60
# A poll that leaves out some kinds must not outlast its reason for long.
_NARROW_WAIT = 0.2


class Polls:
    def __init__(
        self,
        transport: Transport,
        reports: Reports,
        options: WorkerOptions,
        features: list[str],
        fail: Callable[[str], None],
    ) -> None:
        self.interrupt = Interrupt()
        self.sender = PollSender(transport, features, options.sticky_worker)
        self._reports = reports
        self._options = options
        self._fail = fail
        self._identity = f"{socket.gethostname()[:100]}:{os.getpid()}"
        self._isolates = "suspects" in features
        self._warned_at: dict[str, float] = {}
        self._piggyback_from = 0 if "complete_and_poll" in features else math.inf
        """From when on polls take completions along."""

    def piggybacked(self, subscription: Subscription, now: float) -> Piggybacked | None:
        allowed = now >= self._piggyback_from and subscription.polled and not subscription.failures
        return self._reports.take_for_poll(subscription.queue) if allowed else None

    async def send(self, poll: Poll, kinds: list[str], piggybacked: Piggybacked | None) -> _wire.Polled:
        subscription = poll.subscription
        options = self._options
        # The first poll, and one after a failure, only has to show whether polling works.
        wait = options.poll_wait if poll.long and subscription.polled and not subscription.failures else 0
        if kinds is not subscription.kinds:
            wait = min(wait, _NARROW_WAIT)
        request = {
            "identity": self._identity,
            "maxTasks": poll.count,
            "kinds": kinds,
            "onlyKinds": True,
            "heartbeatSeconds": HEARTBEAT,
            "workerVersion": options.version,
            "stickyWorker": options.sticky_worker,
            "queueMustExist": subscription.polled,  # A poll must not bring back a queue that was deleted.
        }
        if self._isolates:
            request["isolates"] = True
        if self.sender.has_feature(_features.PARALLEL_WAITS):
            request["journalVersion"] = _features.JOURNAL_VERSION
        if subscription.one_request and self.sender.has_feature(_features.LIMITS):  # Without it, no queue has a limit.
            request["batches"] = dict.fromkeys(subscription.kinds, subscription.batch_size)
        interrupt = self.interrupt
        if piggybacked:
            wait = min(wait, _PIGGYBACK_WAIT)
            interrupt = Interrupt()  # A shutdown lets it end by itself.
            request["complete"] = Raw(piggybacked.body)
        try:
            polled = await _threads.call(lambda: self.sender.send(subscription.queue, request, wait, interrupt))
        except ServerError as error:
            if piggybacked:
                self._reports.poll_answered(piggybacked, None)
            if piggybacked and not retryable(error):  # The node may be an older one. A plain poll will tell.
                self._piggyback_from = time.monotonic() + _PIGGYBACK_PAUSE
            else:
                self._poll_failed(poll, error)
            return _wire.Polled()
        if piggybacked:
            self._reports.poll_answered(piggybacked, polled.completed)
        if subscription.failures and self._warned_at.pop(subscription.queue, 0):
            log.info("polling queue %s again", subscription.queue)
        subscription.polled = True
        subscription.failures = 0
        if polled.abandon:
            subscription.paused_until = time.monotonic() + backoff(1)
        return polled

    def _poll_failed(self, poll: Poll, error: ServerError) -> None:
        subscription = poll.subscription
        if self.interrupt.fired:
            return
        # Only the first poll can show that the worker is set up wrongly. Whatever happens later may pass.
        wrong = not subscription.polled and not retryable(error) and error.reason != "QUEUE_NOT_FOUND"
        if wrong or error.reason in _reasons.ENDS_WORKER:
            self._fail(f"cannot poll queue {subscription.queue!r}: {error}")
            return
        subscription.failures += 1
        subscription.paused_until = time.monotonic() + (error.retry_after or backoff(subscription.failures))
        if subscription.failures > 2 and time.monotonic() > self._warned_at.get(subscription.queue, -60) + 60:
            self._warned_at[subscription.queue] = time.monotonic()
            log.warning("cannot poll queue %s, and will keep trying: %s", subscription.queue, error)
