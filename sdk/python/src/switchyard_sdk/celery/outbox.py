"""Sends acknowledgements. Those that arrive while a request is under way share the next one."""

from __future__ import annotations

import logging
import threading
import time
from collections import defaultdict

from .. import _threads, _wire
from .._http import Transport
from ..errors import ServerError
from ..worker.messages import Outcome
from ..worker.reports import Report, action_of, body, harmless, worth_resending

log = logging.getLogger("switchyard.celery")


class Outbox:
    def __init__(self, http: Transport) -> None:
        self._http = http
        self._changed = threading.Condition()
        self._waiting: defaultdict[tuple[str, str], list[Report]] = defaultdict(list)
        self._sending = False

    def add(self, queue: str, task: _wire.Leased, outcome: Outcome) -> None:
        with self._changed:
            self._waiting[queue, action_of(outcome)].append((task, outcome))
            if not self._sending:
                self._sending = True
                _threads.start(self._drain)

    def flush(self) -> None:
        with self._changed:
            if not self._changed.wait_for(lambda: not self._sending, self._http.settings.request_timeout):
                log.warning("acknowledgements have not reached the server, so their tasks may run again")

    def _drain(self) -> None:
        while True:
            with self._changed:
                if not self._waiting:
                    self._sending = False
                    self._changed.notify_all()
                    return
                queue, action = key = next(iter(self._waiting))
                reports = self._waiting.pop(key)
            answers = self._http.batch(self._http.path(queue, "/tasks:" + action), reports, body)
            again = [r for r, a in zip(reports, answers, strict=True) if isinstance(a, ServerError) and _again(r, a)]
            if again:
                time.sleep(0.5)
                with self._changed:
                    self._waiting[key] += again


def _again(report: Report, error: ServerError) -> bool:
    task, outcome = report
    if worth_resending(error):
        return True
    if outcome.verdict != "released" and not harmless(outcome, error):
        log.warning("the server has not accepted that %s %s is %s: %s", task.kind, task.id, outcome.verdict, error)
    return False
