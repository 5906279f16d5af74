"""One call of a handler: from a payload to an outcome."""

from __future__ import annotations

import contextlib
import logging
import traceback
from collections.abc import Iterator
from typing import Any

import msgspec

from .. import _wire
from .._arguments import arguments
from .._codec import Mismatch, dump
from ..errors import Cancelled, HoldFairnessKey, HoldQueue, NotRetryable, RetryAfter, Snooze
from ..job import Job, current
from ..task import Task
from .messages import Outcome, Verdict

log = logging.getLogger("switchyard.worker")

_TEXT_LIMIT = 16 << 10


def execute(task: Task[..., Any], job: Job, result_bytes: int) -> Outcome:
    """Run a function. It sets `current_job`, so give it a context of its own."""
    current.set(job)
    try:
        if task.app.middlewares:
            with _middleware(task, job):
                value = task.fn(**arguments(task, job._task))
        else:
            value = task.fn(**arguments(task, job._task))
        return _returned(task, job, value, result_bytes)
    except BaseException as error:
        return raised(job, error)


async def execute_async(task: Task[..., Any], job: Job, result_bytes: int) -> Outcome:
    current.set(job)
    try:
        if task.app.middlewares:
            with _middleware(task, job):
                value = await task.fn(**arguments(task, job._task))
        else:
            value = await task.fn(**arguments(task, job._task))
        return _returned(task, job, value, result_bytes)
    except BaseException as error:
        return raised(job, error)


@contextlib.contextmanager
def _middleware(task: Task[..., Any], job: Job) -> Iterator[None]:
    """Middleware can replace an exception, but catching it does not make a success without a result."""
    failure = None
    with contextlib.ExitStack() as stack:
        for middleware in task.app.middlewares:
            stack.enter_context(middleware(job))
        try:
            yield
        except BaseException as error:
            failure = error
            raise
    if failure:
        raise failure


def _returned(task: Task[..., Any], job: Job, value: object, result_bytes: int) -> Outcome:
    if job._noticed:
        return Outcome(job._slot, "stopped")
    codec = task.signature.codecs[1]
    if value is None and codec.takes_none:
        return Outcome(job._slot, "completed")
    try:
        data = codec.encode(value)
    except Mismatch as error:
        raise NotRetryable(f"the result of {task.kind}: {error}", type="InvalidResult") from None
    if len(data) > result_bytes:
        problem = f"the result has {len(data)} bytes, but at most {result_bytes} are allowed; return a reference"
        raise NotRetryable(problem, type="ResultTooLarge")
    return Outcome(job._slot, "completed", _wire.Value(msgspec.Raw(data)))


def raised(job: Job, error: BaseException) -> Outcome:
    if isinstance(error, Snooze):
        outcome = Outcome(job._slot, "released", delay=error.delay)
        if error.delay and isinstance(error, HoldQueue | HoldFairnessKey):
            outcome.hold = "queue" if isinstance(error, HoldQueue) else "key"
        return outcome
    if job._app._hooks:
        job._exception = error
    parts = error_parts(error)
    if job._noticed or (isinstance(error, Cancelled) and job.cancelled):
        return Outcome(job._slot, "stopped", error=parts)
    verdict: Verdict = "dead" if isinstance(error, NotRetryable) else "failed"
    outcome = Outcome(job._slot, verdict, error=parts, delay=error.delay if isinstance(error, RetryAfter) else None)
    log_outcome(job._task, outcome, error)
    return outcome


def log_outcome(task: _wire.Leased, outcome: Outcome, exception: BaseException | None = None) -> None:
    if outcome.error is None:
        log.warning("%s %s was interrupted, and will start again", task.kind, task.id)
        return
    last = outcome.verdict == "dead" or task.attempt == task.max_attempts
    level, then = (logging.ERROR, "is dead") if last else (logging.WARNING, "will be retried")
    if outcome.delay is not None and not last:
        then += f" in {outcome.delay:g} s"
    error = outcome.error
    why = "" if exception else f": {error.type}: {error.message}\n{error.stack}".rstrip()
    log.log(
        level,
        "%s %s has failed in attempt %d, and %s%s",
        task.kind,
        task.id,
        task.attempt,
        then,
        why,
        exc_info=exception,
    )


def error_parts(error: BaseException) -> _wire.ErrorParts:
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_filename == __file__:
        frames = frames.tb_next
    stack = "".join(traceback.format_exception(type(error), error, frames))
    name, message, details = _type_name(error), _message(error), None
    if isinstance(error, NotRetryable | RetryAfter):
        cause = error.__cause__ or error
        name, message = error.type or _type_name(cause), message or _message(cause)
        if error.details is not None:
            try:
                data = dump(error.details)
            except Exception as problem:
                data = dump(f"the details are not JSON: {_text(str(problem))}")
            small = len(data) <= _TEXT_LIMIT
            details = _wire.Value(msgspec.Raw(data)) if small else _wire.Value(text=_text(data.decode()))
    return _wire.ErrorParts(
        _text(str(name)).encode()[-255:].decode(errors="ignore"), _text(message), _text(stack), details
    )


def _type_name(error: BaseException) -> str:
    kind = type(error)
    plain = kind.__module__ in ("builtins", "__main__", NotRetryable.__module__)
    return kind.__name__ if plain else f"{kind.__module__}.{kind.__qualname__}"


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "<the exception cannot be printed>"


def _text(text: str) -> str:
    """Return a text that fits into a request. The server shortens it further."""
    if len(text) > _TEXT_LIMIT:
        text = f"{text[: _TEXT_LIMIT // 2]}…{text[-_TEXT_LIMIT // 2 :]}"
    return text.encode(errors="backslashreplace").decode()
