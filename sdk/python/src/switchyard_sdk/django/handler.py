"""Runs a task of Django's, and sends the signals of its start and its end."""

from __future__ import annotations

import contextlib
import copy
import os
import socket
from collections import OrderedDict
from collections.abc import Callable
from datetime import datetime
from typing import Any

from django.utils import timezone

from .. import _wire
from ..errors import NotRetryable, ServerError, ValueUnavailable
from ..job import Job, current_job
from ..outcome import AttemptOutcome
from . import results
from ._api import base, normalize_json, signals
from .adapter import check_arguments
from .results import Status

_MAX_STARTED = 10_000

# The attempts whose outcome is not stored yet, by lease token.
_started: OrderedDict[str, datetime] = OrderedDict()


def handler(sender: type, task: base.Task[..., Any]) -> Callable[..., Any]:
    def run(args: list[Any], kwargs: dict[str, Any]) -> Any:
        return _call(task, _start(sender, task, args, kwargs))

    return run


def item_payload(sender: type, task: base.Task[..., Any]) -> Callable[..., Any]:
    """Return what starts one task of a batch."""

    def start(args: list[Any], kwargs: dict[str, Any]) -> Any:
        return _start(sender, task, args, kwargs).args[0]

    return start


def _start(sender: type, task: base.Task[..., Any], args: Any, kwargs: Any) -> base.TaskResult[..., Any]:
    job = current_job()
    now = timezone.now()
    _started[job._task.lease_token] = now
    if len(_started) > _MAX_STARTED:
        _started.popitem(last=False)
    result = _running(task, job, args, kwargs, now)
    signals.task_started.send(sender, task_result=result)
    try:
        check_arguments(task, result.args, result.kwargs)
    except TypeError as error:
        raise NotRetryable(f"{task.module_path}: {error}", type="InvalidPayload") from None
    return result


def finish(sender: type, task: base.Task[..., Any], job: Job, outcome: AttemptOutcome) -> None:
    """Send `task_finished` with the stored status, unless the attempt does not count."""
    start = _started.pop(job._task.lease_token, None)
    if outcome.state == "released":
        return
    result = _running(task, job, *results.arguments(job._task), start or _stored_start(job))
    results.update(result, status=Status.SUCCESSFUL, finished_at=timezone.now(), _return_value=outcome.result)
    if outcome.value_error:
        unreadable = _wire.Unreadable.because(ValueUnavailable(outcome.value_error))
        results.update(result, _return_value=results.plain(unreadable))
    if outcome.state == "completed":
        signals.task_finished.send_robust(sender, task_result=result)
        return
    headline = f"{outcome.type}: {outcome.message}" if outcome.type else f"the task is {outcome.state}"
    results.update(result, status=Status.FAILED, errors=[results.error(outcome.type, outcome.stack or headline)])
    if outcome.state == "retrying":
        results.update(result, status=Status.READY)
    error = outcome.exception or NotRetryable(headline, type=outcome.type)
    frames = error.__traceback__
    try:
        raise error
    except BaseException:  # Receivers, such as Django's own, look at the current exception.
        error.__traceback__ = frames
        signals.task_finished.send_robust(sender, task_result=result)


def _stored_start(job: Job) -> datetime | None:
    """Ask the server about an attempt whose process has ended."""
    with contextlib.suppress(ServerError, IndexError):
        return results.local(job._app.handle(job.queue, job.id, job.key).info().attempts[-1].started_at)
    return None


def _running(
    task: base.Task[..., Any], job: Job, args: Any, kwargs: Any, start: datetime | None
) -> base.TaskResult[..., Any]:
    if job.queue != task.queue_name:
        task = copy.copy(task)  # `using` would refuse a queue that is not in QUEUES.
        object.__setattr__(task, "queue_name", job.queue)
    result = results.new(task, job.queue, job.id, args, kwargs)
    workers = [""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getppid()}"]
    results.update(result, status=Status.RUNNING, enqueued_at=results.local(job.added_at), worker_ids=workers)
    results.update(result, started_at=start, last_attempted_at=start)
    return result


def _call(task: base.Task[..., Any], result: base.TaskResult[..., Any]) -> Any:
    context: list[object] = [base.TaskContext(task_result=result)] if task.takes_context else []
    value = task.call(*context, *result.args, **result.kwargs)
    if isinstance(value, _wire.Signaled):  # Code from when `signal` returned None.
        return None
    try:
        return normalize_json(value)
    except (TypeError, ValueError) as error:
        problem = "it is not plain JSON" if current_job()._app._codecs else error
        raise NotRetryable(f"the result of {task.module_path}: {problem}", type="InvalidResult") from None
