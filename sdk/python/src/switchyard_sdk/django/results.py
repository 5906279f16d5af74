"""Describes tasks in Django's terms."""

from __future__ import annotations

import builtins
import hashlib
from datetime import datetime
from typing import Any

from django.conf import settings
from django.utils import timezone
from django.utils.functional import SimpleLazyObject

from .. import _wire
from ._api import base

Status = base.TaskResultStatus

_STATUS = {"leased": Status.RUNNING, "completed": Status.SUCCESSFUL}
_STATUS |= dict.fromkeys(("delayed", "held", "ready", "retrying"), Status.READY)


def queue_label(queue: str) -> str:
    """Django looks a result up by its ID alone, which has less than 64 characters and must lead to the queue."""
    return queue if len(queue) <= 26 else "~" + hashlib.sha256(queue.encode()).hexdigest()[:25]


def band(priority: int) -> int:
    """Turn Django's 100 to -100 into 1 to 5."""
    return 3 - (priority > 0) - (priority > 50) + (priority < 0) + (priority < -50)


def local(moment: datetime | None) -> datetime | None:
    return moment if settings.USE_TZ or moment is None else timezone.make_naive(moment)


def error(type: str, traceback: str) -> base.TaskError:
    if "." not in type:  # Switchyard's own types, such as WorkerCrashed, are no classes.
        name = "TimeoutError" if type == "Timeout" else type
        type = "builtins." + (name if hasattr(builtins, name) else "Exception")
    return base.TaskError(exception_class_path=type, traceback=traceback)


def new[**P, R](task: base.Task[P, R], queue: str, id: str, args: Any, kwargs: Any) -> base.TaskResult[P, R]:
    return base.TaskResult(
        task=task,
        id=f"{id}.{queue_label(queue)}",
        status=Status.READY,
        enqueued_at=timezone.now(),
        started_at=None,
        last_attempted_at=None,
        finished_at=None,
        args=args,
        kwargs=kwargs,
        backend=task.backend,
        errors=[],
        worker_ids=[],
    )


def update(result: base.TaskResult[..., Any], **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)  # It is frozen.


def arguments(task: _wire.Value) -> tuple[Any, Any]:
    payload = task.decode()
    return (payload.get("args", []), payload.get("kwargs", {})) if isinstance(payload, dict) else ([], {})


def plain(value: _wire.Value) -> Any:
    """A value that cannot be decoded raises when it is used, so that the status can still be read."""
    if isinstance(value, _wire.Unreadable | _wire.UnreadableTask):
        return SimpleLazyObject(value.decode)
    return value.decode()


def stored(task: base.Task[..., Any], info: _wire.TaskInfo) -> base.TaskResult[..., Any]:
    if isinstance(info, _wire.UnreadableTask):
        result = new(task, info.queue, info.id, [], {})
        update(result, args=plain(info), kwargs=plain(info))
    else:
        result = new(task, info.queue, info.id, *arguments(info))
    attempts = info.attempts
    errors = [error(a.error_type, a.error) for a in attempts if a.error]
    if info.error_parts and info.error_parts.stack and errors:
        errors[-1] = error(info.error_parts.type, info.error_parts.stack)
    update(
        result,
        status=_STATUS.get(info.state, Status.FAILED),
        enqueued_at=local(info.added_at),
        started_at=local(attempts[0].started_at) if attempts else None,
        last_attempted_at=local(attempts[-1].started_at) if attempts else None,
        finished_at=local(info.completed_at or info.dead_at or info.ended_at),
        errors=errors or ([error("", info.last_error)] if info.last_error else []),
        # The server lists the last ten attempts.
        worker_ids=[""] * (info.attempt - len(attempts)) + [a.worker_identity for a in attempts],
        _return_value=plain(info.result) if info.result else None,
    )
    return result
