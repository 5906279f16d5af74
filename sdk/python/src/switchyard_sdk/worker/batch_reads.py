"""Decodes the values of a batch side by side, so that a slow one does not keep the others from the handler."""

from __future__ import annotations

import threading
import time
from collections import deque
from typing import TYPE_CHECKING

from .. import _job_values, _threads
from ..job import Job

if TYPE_CHECKING:
    from ..values._chain import Chain

_MAX_THREADS = 16
_MAX_WAIT = 1.0


class Reads:
    """A job is in `errors`, with None after a success, once no thread touches it any more."""

    def __init__(self, codecs: Chain, jobs: list[Job]) -> None:
        self.errors: dict[Job, BaseException | None] = {}
        self._codecs = codecs
        self._jobs = jobs
        self._done = threading.Event()
        self._waiting: deque[tuple[Job, float]] = deque()
        self._first_call = time.monotonic() + min(_MAX_WAIT, min(map(_job_values.timeout_of, jobs)) / 20)
        for job in jobs:
            if _job_values.decodes_inline(codecs, job._task):
                self._read(job, None)
            else:
                self._waiting.append((job, _job_values.deadline_of(job)))
        for _ in range(min(len(self._waiting), _MAX_THREADS)):
            _threads.start(self._serve)

    async def wait(self, blocking: bool, for_all: bool) -> None:
        timeout = None if for_all else self._first_call - time.monotonic()
        if blocking or self._done.is_set():
            self._done.wait(timeout)
        else:
            await _threads.call(lambda: self._done.wait(timeout))

    def _serve(self) -> None:
        while True:
            try:
                job, deadline = self._waiting.popleft()
            except IndexError:
                return
            self._read(job, deadline)

    def _read(self, job: Job, deadline: float | None) -> None:
        try:
            _job_values.decode(self._codecs, job, deadline)
            self.errors[job] = None
        except BaseException as error:
            self.errors[job] = error
        if len(self.errors) == len(self._jobs):
            self._done.set()
