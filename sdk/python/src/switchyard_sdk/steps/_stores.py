"""Where steps are recorded."""

from __future__ import annotations

import abc
import time
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from .. import _reasons, _threads, _wire
from ..errors import Cancelled, NotRetryable, ServerError
from ._journal import misuse

if TYPE_CHECKING:
    from ..job import Job
    from ..task import Prepared

FULL_DISK_PAUSE = 0.5


class StepHost(abc.ABC):
    """A host whose jobs have leases."""

    outlasts_outages = True

    @abc.abstractmethod
    def stopping(self) -> bool:
        """Report whether handlers should give their tasks back between two steps."""

    @abc.abstractmethod
    def recording(self, job: Job) -> None:
        """Learn that the job's journal is about to change, or that its attempt has."""

    def disk_full(self, job: Job) -> None:  # noqa: B027
        """Learn that a step has to wait for space on the server's disks."""


class Store(Protocol):
    def stopping(self) -> bool: ...

    async def record(
        self, record: _wire.Record, children: Sequence[Prepared[Any]], blocking: bool
    ) -> _wire.Step | None:
        """Return the entry, unless the record has completed a function."""


class Server:
    def __init__(self, job: Job, host: StepHost) -> None:
        self._job, self._host = job, host

    def stopping(self) -> bool:
        return self._host.stopping()

    async def record(
        self, record: _wire.Record, children: Sequence[Prepared[Any]], blocking: bool
    ) -> _wire.Step | None:
        job = self._job
        if children:
            record.children = [_child(prepared) for prepared in children]
        data = _wire.encode(record)
        self._host.recording(job)
        while True:
            records = job._app.client.records(job.queue, _wire.partition_of(job._task))
            try:
                answer = records.add(data) if blocking else await records.add_async(data)
                break
            except ServerError as error:
                self._raise_if_final(record.name, error)
                pause = 0.2
                if error.reason == "DISK_FULL":
                    self._host.disk_full(job)
                    pause = FULL_DISK_PAUSE
            time.sleep(pause) if blocking else await _threads.call(partial(time.sleep, pause))  # noqa: ASYNC251
        if 0 < answer.attempt < job._task.attempt:  # It never rises, but answers can overtake each other.
            job._task.attempt = answer.attempt
            self._host.recording(job)
        return answer.step

    def read(self, page: str) -> list[_wire.Step]:
        """Return the journal from a page on."""
        job, steps = self._job, []
        transport = job._app.client.transport
        while page:
            request = {"leaseToken": job._task.lease_token, "pageToken": page}
            try:
                read: _Read = transport.json("POST", transport.path(job.queue, "/tasks:journal"), request, _Read)
            except ServerError as error:
                self._raise_if_final("", error)
                time.sleep(0.2)
            else:
                steps += read.journal.steps
                page = read.journal.next_page_token
        return steps

    def _raise_if_final(self, name: str, error: ServerError) -> None:
        from .._http import retryable

        self._job.raise_if_cancelled()
        if error.reason in _reasons.LEASE_OVER:
            self._job._noticed = True
            raise Cancelled("cancelled" if error.reason == "TASK_CANCELLED" else "lease_lost") from None
        if error.reason == "INVALID_STEP":
            raise NotRetryable(error.message, type="InvalidStep") from None
        if error.reason == "REQUEST_TOO_LARGE":
            raise misuse(name, error.message) from None
        if not (self._host.outlasts_outages and (retryable(error) or error.reason in _reasons.MENDABLE)):
            raise error


class _Read(_wire.Message):
    journal: _wire.Journal


def _child(prepared: Prepared[Any]) -> dict[str, Any]:
    with prepared._middleware():
        return {"queue": prepared.task.queue, "task": prepared._spec()}
