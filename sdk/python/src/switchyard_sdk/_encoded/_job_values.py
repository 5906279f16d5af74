"""Applies an app's codecs to what a leased task brings, and to what its handler stores."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import msgspec

from .. import _features, _wire
from ..errors import InvalidEnvelope, ServerError, ValueUnavailable
from . import _envelope, _info, _texts

if TYPE_CHECKING:
    from ..job import Job
    from ..values._chain import Chain

# It comes before the end of the attempt, so that a store that hangs is not reported as the handler's timeout.
read_deadline: ContextVar[float] = ContextVar("read_deadline", default=math.inf)

# Up to this age, a task also waits for a value that its store does not have.
_MISSING_VALUE_TIME = timedelta(days=1)


def is_old(task: _wire.Leased) -> bool:
    """Both times are the server's."""
    return task.added_at is not None and task.lease_deadline - task.added_at >= _MISSING_VALUE_TIME


def timeout_of(job: Job) -> float:
    task = job._app.tasks.get(job.kind)
    given = job._task.timeout or (task.fields.get("timeout") if task else None)
    return _wire.seconds(given) or getattr(job._host, "default_timeout", 0) or math.inf


def deadline_of(job: Job) -> float:
    """Return when a read that begins now has to end."""
    now = time.monotonic()
    return now + 0.75 * (job._started + timeout_of(job) - now)


def codecs_of(job: Job) -> Chain | None:
    """A direct call has no lease, and stores nothing."""
    return job._app._codecs if job._task.lease_token else None


def hides_texts(job: Job) -> bool:
    """Report whether the job's log and errors are encoded, so that the worker must not print them."""
    codecs = codecs_of(job)
    return bool(codecs and codecs.encodes_texts)


def stored_line(job: Job, text: str) -> str:
    codecs = codecs_of(job)
    return _texts.encode_line(codecs, text, info_of(job, _info.LOG)) if codecs and codecs.encodes_texts else text


def stored_error(job: Job, error: _wire.ErrorParts) -> _wire.ErrorParts:
    codecs = codecs_of(job)
    if not (codecs and codecs.encodes_texts):
        return error
    limit = _texts.MAX_DETAILS
    client = job._app.client
    with contextlib.suppress(ServerError):
        if _features.ENCODED_ERRORS in (client.known_server() or client.describe_server()).features:
            limit = _texts.MAX_ENCODED_ERROR
    return _texts.encode_error(codecs, error, info_of(job, _info.ERROR), limit)


def info_of(job: Job, role: str) -> _info.ValueInfo:
    task = job._task
    namespace = job._app.client.transport.settings.namespace
    return _info.ValueInfo(
        role, namespace, job.queue, task.id, task.kind, task.key, task.fairness_key, job.headers, job._tenant
    )


def decodes_inline(codecs: Chain, task: _wire.Leased) -> bool:
    if task.journal and not all(codecs.decodes_inline(step.value) for step in task.journal.steps):
        return False
    return codecs.decodes_inline(task) and codecs.decodes_inline(task.checkpoint)


def decode(codecs: Chain, job: Job, deadline: float | None = None) -> None:
    """Replace the task's values with plain ones. Never twice: a plain value may look like an envelope."""
    task = job._task
    if job._decoded:
        return
    deadline = deadline or deadline_of(job)
    token = read_deadline.set(deadline)
    try:
        if codecs.needs_task:
            job._tenant = _envelope.tenant_in(_envelope.parse(task))
        payload = _payload(codecs, job)
        if task.checkpoint and task.checkpoint._is_present():
            task.checkpoint = codecs.decode(task.checkpoint, _info.CHECKPOINT)
        task._assign(payload)
        job._decoded = True
        if task.journal:
            decode_steps(codecs, task.journal.steps, deadline)
    except ValueUnavailable as error:
        error._before_handler = True
        raise
    finally:
        read_deadline.reset(token)


def _payload(codecs: Chain, job: Job) -> _wire.Value:
    """A failure handler has the payload of the failed task. If that is gone, one without parameters still runs."""
    try:
        return codecs.decode(job._task, _info.PAYLOAD)
    except ValueUnavailable as error:
        task = job._app.tasks.get(job.kind)
        mourned = _mourned_error(job._task)
        if not error._missing or mourned is None or task is None or task._batching or task.signature._names:
            raise
        if mourned != "ValueUnavailable" and not is_old(job._task):
            raise
        return _wire.Value()


def _mourned_error(handler: _wire.Leased) -> str | None:
    """Return the type of the failed task's error, or None if this is no failure handler."""
    try:
        report = msgspec.json.decode(handler.headers[_wire.FAILURE_HEADER], type=dict[str, Any])
    except KeyError, msgspec.DecodeError:
        return None
    return str(report.get("errorType", ""))


def decode_steps(codecs: Chain, steps: Iterable[_wire.Step], deadline: float) -> None:
    for step in steps:
        if step.error:
            with contextlib.suppress(InvalidEnvelope):  # It keeps its placeholder in every replay.
                step.error = _texts.decode_error(codecs, step.error)
        if step.value and step.value._is_present():
            token = read_deadline.set(deadline)
            try:
                step.value = codecs.decode(step.value, _info.role_in_journal(step.type))
            except InvalidEnvelope as error:  # It is fatal only if the handler asks for this step.
                step.value = _wire.Unreadable.because(error)
            finally:
                read_deadline.reset(token)


def encode(
    codecs: Chain, job: Job, json: msgspec.Raw, info: _info.ValueInfo, sleep: Callable[[float], None]
) -> msgspec.Raw:
    """The work behind the value is done, so a worker waits for its store. A test does not."""
    if getattr(job._host, "outlasts_outages", False):
        return codecs.encode_with_retries(json, info, sleep)
    return codecs.encode(json, info)
