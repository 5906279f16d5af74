"""A task that is called like a function. In strict mode it has a job, which talks to no server."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from . import _wire
from ._running import current
from .errors import NotRetryable, Suspended
from .job import Job

if TYPE_CHECKING:
    from .app import App
    from .task import Prepared, Task

_MAX_RUNS = 1000


class NoWorker:
    successor: Prepared[Any] | None = None

    def stop_reason(self, job: Job) -> None:
        """Nothing stops it."""

    def progress(self, job: Job, progress: _wire.Progress) -> None:
        """Nobody follows it."""

    def save_checkpoint(self, job: Job, value: _wire.Value) -> None:
        """It has no later attempt."""

    def waiting(self, job: Job, handles: object) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()


def new_job(app: App, kind: str, queue: str, id: str) -> Job:
    now = datetime.now(UTC)
    leased = _wire.Leased(id=id, kind=kind, lease_token="", lease_deadline=now, added_at=now, max_attempts=1)
    return Job(app, NoWorker(), queue, leased)


def runs(task: Task[..., Any], id: str) -> Iterator[tuple[Job, Prepared[Any] | None]]:
    """Yield a job, and another one with the new arguments each time that it continues as new."""
    successor = None
    for epoch in range(_MAX_RUNS):
        host = NoWorker()
        job = new_job(task.app, task.kind, task.queue, id)
        job._host = host
        job._task.journal = _wire.Journal(epoch=epoch)
        yield job, successor
        if not (successor := host.successor):
            return
    raise NotRetryable(f"a direct call of {task.kind} has continued {_MAX_RUNS} times", type="InvalidStep")


def continue_with(job: Job, successor: Prepared[Any]) -> None:
    if isinstance(job._host, NoWorker):
        job._host.successor = successor


def call(task: Task[..., Any], id: str, fn: Callable[[], Any]) -> Any:
    """Within a handler, the function shares that handler's job."""
    if task.is_async:
        return _finish(task, id, fn())
    if current.get(None):
        return fn()
    for job, successor in runs(task, id):
        with _running(job):
            result = task.fn(**successor.args) if successor else fn()
    return result


async def _finish(task: Task[..., Any], id: str, first: Awaitable[Any]) -> Any:
    if current.get(None):
        return await first
    for job, successor in runs(task, id):
        with _running(job):
            result = await (task.fn(**successor.args) if successor else first)
    return result


@contextlib.contextmanager
def _running(job: Job) -> Iterator[None]:
    token = current.set(job)
    try:
        yield
    except Suspended, BaseExceptionGroup:
        if not (isinstance(job._host, NoWorker) and job._host.successor):
            raise
    finally:
        current.reset(token)
