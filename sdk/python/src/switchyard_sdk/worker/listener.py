"""The thread of a child that passes the supervisor's notices to the app."""

import contextvars
import queue
import threading
import traceback
from collections.abc import Callable

from .._direct import NoWorker
from ..app import App
from ..job import Job
from . import hooks, logs
from .messages import Log, Stored

# An exception keeps the variables of its frames alive.
_MAX_KEPT = 1000


class Listener:
    def __init__(self, app: App, context: Callable[[], contextvars.Context], acknowledge: Callable[[], None]) -> None:
        self.notices: queue.SimpleQueue[Stored | Log] = queue.SimpleQueue()
        self._app = app
        self._context = context
        self._acknowledge = acknowledge
        self._failed: dict[str, Job] = {}

    def start(self) -> None:
        threading.Thread(target=self._serve, name="switchyard-hooks", daemon=True).start()

    def keep(self, job: Job) -> None:
        """Keep a job with its exception until the outcome is stored."""
        if len(self._failed) < _MAX_KEPT:
            self._failed[job._task.lease_token] = job

    def _serve(self) -> None:
        while True:
            try:
                self._context().run(self._pass_on, self.notices.get())
            except Exception:  # A logging handler has failed.
                traceback.print_exc()
            self._acknowledge()

    def _pass_on(self, notice: Stored | Log) -> None:
        if isinstance(notice, Log):
            logs.replay(notice)
            return
        host = NoWorker()
        job = self._failed.pop(notice.task.lease_token, None) or Job(self._app, host, notice.queue, notice.task)
        job._host = host  # Its slot has another task by now.
        hooks.call(job, notice.state, notice.outcome)
