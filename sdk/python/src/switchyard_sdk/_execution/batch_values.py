"""Applies the codecs to the jobs of a batch side by side, so that one job's slow store holds up no other."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from concurrent import futures
from typing import TYPE_CHECKING
lazy import asyncio

from .. import _threads
from .._encoded import _job_values
from ..errors import ValueUnavailable
from ..job import Job
from ..steps._step import block
from . import execute
from .report import Outcome

if TYPE_CHECKING:
    from ..values._chain import Chain

Report = Callable[[Job, Outcome], None]
"""Gets the final outcome of each job once, in any thread."""

_MAX_THREADS = 16
_MAX_WAIT = 1.0
_WRITE_WAITS = 5


class BatchValues:
    """Each job is either reported as unreadable, or comes out of `take` and is reported by `store`."""

    def __init__(self, codecs: Chain, jobs: list[Job], result_bytes: int, report: Report, blocking: bool) -> None:
        self._codecs = codecs
        self._result_bytes = result_bytes
        self._report = report
        self._blocking = blocking
        self._max_wait = min(_MAX_WAIT, min(map(_job_values.timeout_of, jobs)) / 20)
        self._readers = futures.ThreadPoolExecutor(_MAX_THREADS, "switchyard-read")
        self._writers = futures.ThreadPoolExecutor(_MAX_THREADS, "switchyard-write")
        self._writes: list[futures.Future[None]] = []
        self._awaited = 0
        self._retries = True
        self._unreadable: set[Job] = set()
        self.untaken: dict[Job, futures.Future[None] | None] = dict.fromkeys(jobs)
        for job in jobs:
            if _job_values.decodes_inline(codecs, job._task):
                self._read(job, None)
            else:
                deadline = _job_values.deadline_of(job)
                self.untaken[job] = self._readers.submit(_threads.with_cleanup, self._read, job, deadline)

    async def take(self) -> list[Job]:
        """Wait a moment for all reads, and return the jobs that are ready for a call."""
        await self._wait([read for read in self.untaken.values() if read], self._max_wait)
        done = [job for job, read in self.untaken.items() if read is None or read.done()]
        for job in done:
            del self.untaken[job]
        return [job for job in done if job not in self._unreadable]

    def store(self, job: Job, outcome: Outcome) -> None:
        if outcome.result is None or self._codecs.encodes_inline(outcome.result.json):
            self._write(job, outcome)
        else:
            self._writes.append(self._writers.submit(_threads.with_cleanup, self._write, job, outcome))

    async def await_writes(self) -> None:
        """Wait for the results so far, but let no slow store take much of the others' time."""
        unfinished = [write for write in self._writes[self._awaited :] if not write.done()]
        self._awaited = len(self._writes)
        await self._wait(unfinished, self._max_wait * _WRITE_WAITS)
        if not self._blocking:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0)  # Threads report through the loop.

    async def close(self) -> None:
        while not all(write.done() for write in self._writes):
            await self._wait(self._writes, None)
        self._readers.shutdown(wait=False)
        self._writers.shutdown(wait=False)

    async def _wait(self, work: list[futures.Future[None]], timeout: float | None) -> None:
        if self._blocking or not work:
            futures.wait(work, timeout)
            return
        # The threads cannot be stopped, and a cancelled job finds its order before the call.
        with contextlib.suppress(asyncio.CancelledError):
            await _threads.call(lambda: futures.wait(work, timeout))

    def _read(self, job: Job, deadline: float | None) -> None:
        try:
            _job_values.decode(self._codecs, job, deadline)
        except BaseException as error:
            self._unreadable.add(job)
            self._report(job, execute.raised(job, error))

    def _write(self, job: Job, outcome: Outcome) -> None:
        try:
            block(execute.encode_result(job, outcome, self._result_bytes, blocking=True, retries=self._retries))
        except BaseException as error:
            if isinstance(error, ValueUnavailable):  # The batch waits for its store once, not for each task.
                self._retries = False
            outcome = execute.raised(job, error)
        self._report(job, outcome)
