"""Sends outcomes to the server. Those that arrive while a request is under way share the next one, or a poll."""

import asyncio
import logging
import time
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from .. import _reasons, _threads, _wire
from .._execution.report import Outcome
from .._transport._http import Transport, item_error, retryable, retryable_soon
from .._wire import partition_of
from ..errors import ServerError
from .log_sender import LogSender

log = logging.getLogger("switchyard.worker")

_MAX_REQUESTS = 2
_MAX_BYTES = 2 << 20
_MAX_PIGGYBACKED_BYTES = 4096
_FULL_DISK_PAUSE = 1
_FIRST_TRY_SECONDS = 3
_NO_RESULT = _wire.Value()

Report = tuple[_wire.Leased, Outcome]
Answered = Callable[[list[Report], list[_wire.Item | ServerError]], None]
Spawn = Callable[[Coroutine[Any, Any, None]], None]


def action_of(outcome: Outcome) -> str:
    return {"completed": "complete", "released": "release"}.get(outcome.verdict, "fail")


def try_timeout(transport: Transport, failures: int) -> float:
    """A load balancer may send the next try to a node that answers, so it is short at first. All may be slow, too."""
    return min((failures + 1) * _FIRST_TRY_SECONDS, transport.settings.request_timeout)


def worth_resending(error: ServerError) -> bool:
    """The work is done, so its report also waits for what an operator has to fix."""
    return retryable(error) or error.reason in _reasons.MENDABLE


def harmless(outcome: Outcome, error: ServerError) -> bool:
    """A failure or release only ends an attempt. When it is repeated, the task may have ended in any way since."""
    if error.reason in ("TASK_ALREADY_COMPLETED", "TASK_CANCELLED"):
        return True
    return outcome.verdict != "completed" and error.reason in _reasons.ATTEMPT_OVER


def warn_of_unread(task: _wire.Leased, answer: _wire.Item | ServerError) -> None:
    if isinstance(answer, _wire.Item) and answer.unread_messages:
        advice = "to lose none, return only once steps.try_finish(...) is true"
        log.warning(
            "%s %s has completed with unread messages: %d; %s", task.kind, task.id, answer.unread_messages, advice
        )


def body(reports: Sequence[Report]) -> bytes:
    """Return the request for reports that have one action, and for a release one delay."""
    first = reports[0][1]
    tokens = [task.lease_token for task, _ in reports]
    request: dict[str, Any] = {"leaseTokens": tokens}
    if first.verdict == "completed":
        # The work is done, so it counts even if the lease ran out in an outage, unless another worker has the task.
        request["acceptExpired"] = True
        if any(outcome.result for _, outcome in reports):
            request["results"] = [outcome.result or _NO_RESULT for _, outcome in reports]
    elif first.verdict != "released":
        request = {"failures": [_failure(task, outcome) for task, outcome in reports]}
    elif first.delay:
        request["delay"] = _wire.duration(first.delay)
    return _wire.encode(request)


def _failure(task: _wire.Leased, outcome: Outcome) -> dict[str, Any]:
    failure = {"leaseToken": task.lease_token, "errorParts": outcome.error, "notRetryable": outcome.verdict == "dead"}
    if outcome.failed_step is not None:
        failure["failedStep"] = outcome.failed_step
    return failure if outcome.delay is None else {**failure, "retryDelay": _wire.duration(outcome.delay)}


def hold(transport: Transport, queue: str, task: _wire.Leased, outcome: Outcome) -> None:
    """Hold back what the handler has asked for. It is quick, since nobody renews the lease any more."""
    request: dict[str, object] = {"duration": _wire.duration(outcome.delay or 0)}
    if outcome.hold == "key":
        request["fairnessKey"] = task.fairness_key
    elif outcome.hold == "limit":
        request["limit"] = True
    transport.request("POST", transport.path(queue, ":hold"), _wire.encode(request), deadline=time.monotonic() + 2)


class Piggybacked(NamedTuple):
    """Completions that go with a poll."""

    queue: str
    reports: list[Report]
    body: bytes


_Key = tuple[str, str, float | None, str]
"""The queue, the action, the delay of a release, and the partition of reports that are being repeated."""


@dataclass
class _Batcher:
    waiting: deque[Report] = field(default_factory=deque)
    senders: int = 0


class Reports:
    def __init__(
        self, transport: Transport, max_items: int, spawn: Spawn, sent: Callable[[], None], answered: Answered
    ) -> None:
        self.unsent = 0
        self.counts: Counter[str] = Counter()
        """The outcomes that the server has accepted."""
        self._transport = transport
        self._max_items = max_items
        self._spawn = spawn
        self._sent = sent
        self.log_sender = LogSender(transport, max_items, spawn)
        self._on_answers = answered
        self._failures: Counter[str] = Counter()
        """Of the reports that are being repeated, by lease token."""
        self._batchers: dict[_Key, _Batcher] = {}

    def add(self, queue: str, task: _wire.Leased, outcome: Outcome) -> None:
        """The report is sent in the next turn of the event loop, unless a poll takes it along before."""
        if outcome.verdict == "completed":
            key: _Key = queue, "complete", None, ""
        else:
            key = queue, action_of(outcome), outcome.delay if outcome.verdict == "released" else None, ""
        self.unsent += 1
        if outcome.hold:
            self._spawn(self._hold(key, task, outcome))
        elif self.log_sender.queues and self.log_sender.has(queue, task.lease_token):
            self._spawn(self._after_log(key, task, outcome))
        else:
            self._enqueue(key, (task, outcome))

    def take_for_poll(self, queue: str) -> Piggybacked | None:
        """Take the waiting completions of a queue, if all fit into a poll. The caller must call `poll_answered`."""
        batcher = self._batchers.get((queue, "complete", None, ""))
        if not batcher or not 0 < len(batcher.waiting) <= self._max_items:
            return None
        size = 0
        for task, outcome in batcher.waiting:  # This saves encoding large ones twice.
            size += len(task.lease_token) + len((outcome.result or _NO_RESULT).json)
            if size > _MAX_PIGGYBACKED_BYTES:
                return None
        reports = list(batcher.waiting)
        if len(data := body(reports)) > _MAX_PIGGYBACKED_BYTES:
            return None
        batcher.waiting.clear()
        return Piggybacked(queue, reports, data)

    def poll_answered(self, piggybacked: Piggybacked, completed: _wire.Items | None) -> None:
        """Take what a poll has answered. Whatever that leaves open is sent again, without a poll."""
        again = piggybacked.reports
        if completed and len(completed.results) == len(again):
            again = self._answered(
                "complete", again, [item_error(r.error) if r.error else r for r in completed.results]
            )
        for report in again:
            self._enqueue((piggybacked.queue, "complete", None, partition_of(report[0])), report)

    async def _hold(self, key: _Key, task: _wire.Leased, outcome: Outcome) -> None:
        try:
            await _threads.call(partial(hold, self._transport, key[0], task, outcome))
        except ServerError as error:
            log.warning("cannot hold back other tasks, so only %s %s is snoozed: %s", task.kind, task.id, error)
        await self._after_log(key, task, outcome)

    async def _after_log(self, key: _Key, task: _wire.Leased, outcome: Outcome) -> None:
        await self.log_sender.flush(key[0], task.lease_token)
        self._enqueue(key, (task, outcome))

    def _enqueue(self, key: _Key, report: Report) -> None:
        batcher = self._batchers.get(key) or self._batchers.setdefault(key, _Batcher())
        batcher.waiting.append(report)
        if batcher.senders < _MAX_REQUESTS and len(batcher.waiting) == 1:
            batcher.senders += 1
            self._spawn(self._send(key, batcher))

    async def _send(self, key: _Key, batcher: _Batcher) -> None:
        queue, action, *_ = key
        path = self._transport.path(queue, "/tasks:" + action)
        while batcher.waiting:
            reports = self._take(batcher.waiting)
            until = time.monotonic() + try_timeout(self._transport, self._failures[reports[0][0].lease_token])
            answers = await _threads.call(
                partial(self._transport.batch, path, reports, body, deadline=until, repeats=retryable_soon)
            )
            again = self._answered(action, reports, answers)
            self._count_failures(reports, again)
            self._sent()
            if again:
                why = next(a for a in answers if isinstance(a, ServerError) and worth_resending(a))
                log.warning("cannot report %d tasks of queue %s yet: %s", len(again), queue, why)
                self._spawn(self._postpone(key, again, _FULL_DISK_PAUSE if why.reason == "DISK_FULL" else 0.5))
        batcher.senders -= 1
        if not batcher.senders:
            del self._batchers[key]

    def _count_failures(self, sent: list[Report], again: list[Report]) -> None:
        if self._failures or again:
            before = {task.lease_token: self._failures.pop(task.lease_token, 0) for task, _ in sent}
            for task, _ in again:
                self._failures[task.lease_token] = before[task.lease_token] + 1

    async def _postpone(self, key: _Key, reports: list[Report], pause: float) -> None:
        """Other reports go first. They may be for a partition that works, or free space on a full disk."""
        await asyncio.sleep(pause)
        for report in reports:
            self._enqueue((*key[:3], partition_of(report[0])), report)

    def _answered(self, action: str, reports: list[Report], answers: list[_wire.Item | ServerError]) -> list[Report]:
        """Return the reports to send again."""
        errors = [(r, a) for r, a in zip(reports, answers, strict=True) if isinstance(a, ServerError)]
        again = [report for report, error in errors if self._refused(report, error)]
        self.unsent -= len(reports) - len(again)
        self.counts[action] += len(answers) - len(errors)
        for (task, _), answer in zip(reports, answers, strict=True):
            warn_of_unread(task, answer)
        self._on_answers(reports, answers)
        return again

    def _take(self, waiting: deque[Report]) -> list[Report]:
        reports: list[Report] = []
        size = 0
        while waiting and len(reports) < self._max_items and size < _MAX_BYTES:
            report = waiting.popleft()
            reports.append(report)
            if result := report[1].result:
                size += len(result.json)
            elif error := report[1].error:
                size += 2 * len(error.stack) + (len(error.details.data()) if error.details else 0)
        return reports

    def _refused(self, report: Report, error: ServerError) -> bool:
        """Report whether to send it again."""
        task, outcome = report
        if worth_resending(error):
            return True
        if error.reason == "TASK_ALREADY_COMPLETED":  # The answer to an earlier try was lost.
            self.counts["complete"] += outcome.verdict == "completed"
        elif not harmless(outcome, error):
            log.warning("the server has not accepted that %s %s is %s: %s", task.kind, task.id, outcome.verdict, error)
        return False
