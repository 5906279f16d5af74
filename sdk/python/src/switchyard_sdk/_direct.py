"""A task that is called like a function. In strict mode it has a job, which talks to no server."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from . import _wire
from .job import Job, current

if TYPE_CHECKING:
    from .task import Task


class NoWorker:
    def stop_reason(self, job: Job) -> None:
        """Nothing stops it."""

    def progress(self, job: Job, progress: _wire.Progress) -> None:
        """Nobody follows it."""

    def save_checkpoint(self, job: Job, value: _wire.Value) -> None:
        """It has no later attempt."""

    def waiting(self, job: Job, handles: object) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()


def job_of(task: Task[..., Any], id: str) -> Job:
    now = datetime.now(UTC)
    leased = _wire.Leased(id=id, kind=task.kind, lease_token="", lease_deadline=now, added_at=now, max_attempts=1)
    return Job(task.app, NoWorker(), task.queue, leased)


def call(task: Task[..., Any], id: str, fn: Callable[[], Any]) -> Any:
    """Within a handler, the function shares that handler's job."""

    @contextlib.contextmanager
    def running() -> Iterator[None]:
        outer = current.get(None)
        token = current.set(outer or job_of(task, id))
        try:
            yield
        finally:
            current.reset(token)

    async def finish(coroutine: Awaitable[Any]) -> Any:
        with running():
            return await coroutine

    with running():
        return finish(fn()) if task.is_async else fn()
