"""Sends acknowledgements. Those that arrive while a request is under way share the next one."""

import logging
import threading
import time
from functools import partial

from .. import _threads, _wire
from .._execution.report import Outcome
from .._transport._http import Transport
from .._wire import partition_of
from ..errors import ServerError
from ..worker.reports import Report, action_of, body, harmless, try_timeout, worth_resending

log = logging.getLogger("switchyard.celery")

_Key = tuple[str, str, str]
"""The queue, the action, and the partition of acknowledgements that are being repeated."""


class Outbox:
    def __init__(self, http: Transport) -> None:
        self._http = http
        self._changed = threading.Condition()
        self._waiting: dict[_Key, list[Report]] = {}
        """Each entry has a thread."""

    def add(self, queue: str, task: _wire.Leased, outcome: Outcome) -> None:
        self._enqueue((queue, action_of(outcome), ""), (task, outcome))

    def flush(self) -> None:
        with self._changed:
            if not self._changed.wait_for(lambda: not self._waiting, self._http.settings.request_timeout):
                log.warning("acknowledgements have not reached the server, so their tasks may run again")

    def _enqueue(self, key: _Key, report: Report) -> None:
        with self._changed:
            if key not in self._waiting:
                _threads.start(partial(self._drain, key))
            self._waiting.setdefault(key, []).append(report)

    def _drain(self, key: _Key) -> None:
        queue, action, partition = key
        path = self._http.path(queue, "/tasks:" + action)
        failures = 0
        while reports := self._take(key):
            if partition:
                failures += 1
                time.sleep(0.5)
            deadline = time.monotonic() + try_timeout(self._http, failures)
            answers = self._http.batch(path, reports, body, deadline=deadline)
            for report, answer in zip(reports, answers, strict=True):
                if isinstance(answer, ServerError) and _again(report, answer):
                    self._enqueue((queue, action, partition_of(report[0])), report)

    def _take(self, key: _Key) -> list[Report]:
        with self._changed:
            if reports := self._waiting.pop(key):
                self._waiting[key] = []
            else:
                self._changed.notify_all()
            return reports


def _again(report: Report, error: ServerError) -> bool:
    task, outcome = report
    if worth_resending(error):
        return True
    if outcome.verdict != "released" and not harmless(outcome, error):
        log.warning("the server has not accepted that %s %s is %s: %s", task.kind, task.id, outcome.verdict, error)
    return False
