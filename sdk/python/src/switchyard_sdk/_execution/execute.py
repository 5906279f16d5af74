"""One call of a handler: from a payload to an outcome."""

import contextlib
import logging
import sys
import threading
import traceback
from collections.abc import Iterator
from functools import partial
from typing import Any

import msgspec

from .. import _threads, _wire
from .._arguments import arguments
from .._codec import Mismatch
from .._describe import error_parts as error_parts
from .._describe import failed_step
from .._encoded import _envelope, _info, _job_values
from .._running import current
from ..errors import (
    Cancelled,
    HoldFairnessKey,
    HoldLimit,
    HoldQueue,
    NotRetryable,
    RetryAfter,
    Snooze,
    StepFailed,
    Suspended,
    ValueUnavailable,
    _LimitReached,
    _ValueTooLarge,
)
from ..job import Job
from ..steps import _tasks
from ..steps._step import block
from ..task import Task
from .report import Hold, Outcome, Verdict

log = logging.getLogger("switchyard.worker.attempts")

_UNAVAILABLE_DELAY = 10
_HOLDS: dict[type[Snooze], Hold] = {HoldQueue: "queue", HoldFairnessKey: "key", HoldLimit: "limit"}


def execute(task: Task[..., Any], job: Job, result_bytes: int) -> Outcome:
    """Run a function. It sets `current_job`, so give it a context of its own."""
    current.set(job)
    try:
        codecs = task.app._codecs and _job_values.codecs_of(job)
        if codecs:
            _job_values.decode(codecs, job)
        if task.app.middlewares:
            with middleware(task, job):
                outcome = returned(task, job, _call(task, job), result_bytes)
            if job._noticed:
                return Outcome(job._slot, "stopped")
        else:
            outcome = returned(task, job, _call(task, job), result_bytes)
        if codecs and outcome.result is not None:
            block(encode_result(job, outcome, result_bytes, blocking=True))
        return outcome
    except BaseException as error:
        return raised(job, error)


async def execute_async(task: Task[..., Any], job: Job, result_bytes: int) -> Outcome:
    current.set(job)
    try:
        if task.app._codecs:
            await _decode_values(job)
        if task.app.middlewares:
            with middleware(task, job):
                outcome = returned(task, job, await _call_async(task, job), result_bytes)
            if job._noticed:
                return Outcome(job._slot, "stopped")
        else:
            outcome = returned(task, job, await _call_async(task, job), result_bytes)
        if task.app._codecs:
            await encode_result(job, outcome, result_bytes, blocking=False)
        return outcome
    except BaseException as error:
        return raised(job, error)


async def _decode_values(job: Job) -> None:
    codecs = _job_values.codecs_of(job)
    if codecs is None:
        return
    if _job_values.decodes_inline(codecs, job._task):
        _job_values.decode(codecs, job)
    else:
        await _threads.call(partial(_job_values.decode, codecs, job))


async def encode_result(job: Job, outcome: Outcome, result_bytes: int, blocking: bool, retries: bool = True) -> None:
    codecs = _job_values.codecs_of(job)
    result = outcome.result
    if codecs is None or result is None:
        return
    info = _job_values.info_of(job, _info.RESULT)
    try:
        if codecs.encodes_inline(result.json):
            result.json = codecs.encode(result.json, info)
        else:
            encode = partial(codecs.encode, result.json, info)
            if retries:
                encode = partial(_job_values.encode, codecs, job, result.json, info, job.sleep)
            result.json = encode() if blocking else await _threads.call(encode)
    except _ValueTooLarge as error:
        raise NotRetryable(str(error), type="ResultTooLarge") from None
    if len(result.json) > result_bytes:
        raise _too_large(len(result.json), result_bytes)


def _too_large(size: int, limit: int) -> NotRetryable:
    problem = f"the result has {size} bytes, but at most {limit} are allowed; to offload it, see {_envelope.GUIDE}"
    return NotRetryable(problem, type="ResultTooLarge")


def _call(task: Task[..., Any], job: Job) -> object:
    try:
        return _call_with_steps(task, job)
    finally:
        job._returned = True
        if job._streams:
            block(job._streams.close(sys.exception(), True))


async def _call_async(task: Task[..., Any], job: Job) -> object:
    try:
        return await _call_with_steps_async(task, job)
    finally:
        job._returned = True
        if job._streams:
            await job._streams.close(sys.exception(), False)


def _call_with_steps(task: Task[..., Any], job: Job) -> object:
    job._thread = threading.current_thread()
    if _must_prepare(job):
        job.steps._run.prepare()
    try:
        return task.fn(**arguments(task, job))
    finally:
        if job._steps:
            block(job._steps._run.conclude(sys.exception(), True))
            _ungroup(sys.exception())


async def _call_with_steps_async(task: Task[..., Any], job: Job) -> object:
    job._thread = threading.current_thread()
    _tasks.watch(job)
    if _must_prepare(job):
        await _threads.call(job.steps._run.prepare)
    try:
        return await task.fn(**arguments(task, job))
    finally:
        if job._steps:
            await job._steps._run.conclude(sys.exception(), False)
            _ungroup(sys.exception())


def _must_prepare(job: Job) -> bool:
    """A journal's pages and the server's features are read first, or the time would count towards its timeouts."""
    journal = job._task.journal
    if journal is None or not job._task.lease_token:
        return False
    return bool(journal.next_page_token) or not job._app.client.known_server()


def _ungroup(error: BaseException | None) -> None:
    """Raise the first of a group of step failures, so that the task dies of its cause."""
    if isinstance(error, BaseExceptionGroup) and error.split(StepFailed)[1] is None:
        first: BaseException = error
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first


@contextlib.contextmanager
def middleware(task: Task[..., Any], job: Job) -> Iterator[None]:
    """Middleware can replace an exception, but catching it does not make a success without a result."""
    failure = None
    with contextlib.ExitStack() as stack:
        for wrap in task.app.middlewares:
            stack.enter_context(wrap(job))
        try:
            yield
            if job._noticed or job._host.stop_reason(job) in ("timeout", "cancelled"):
                job.raise_if_cancelled()  # Its return does not complete the task.
        except BaseException as error:
            failure = error
            raise
    if failure:
        raise failure


def returned(task: Task[..., Any], job: Job, value: object, result_bytes: int) -> Outcome:
    if job._noticed:
        return Outcome(job._slot, "stopped")
    if job._limit_reached:
        raise job._limit_reached
    codec = task.signature.codecs[1]
    if value is None and codec.takes_none:
        return Outcome(job._slot, "completed")
    try:
        data = codec.encode(value)
    except Mismatch as error:
        raise NotRetryable(f"the result of {task.kind}: {error.text(task.app._codecs)}", type="InvalidResult") from None
    if len(data) > result_bytes and not task.app._codecs:
        raise _too_large(len(data), result_bytes)
    return Outcome(job._slot, "completed", _wire.Value(msgspec.Raw(data)))


def raised(job: Job, error: BaseException) -> Outcome:
    if _is_suspended(job, error) and not job._noticed:
        return Outcome(job._slot, "released", delay=0)
    if isinstance(error, Snooze):
        outcome = Outcome(job._slot, "released", delay=error.delay)
        if error.delay:
            outcome.hold = next((hold for kind, hold in _HOLDS.items() if isinstance(error, kind)), None)
        return outcome
    if isinstance(error, ValueUnavailable) and _waits_for_value(job, error):
        log.error("%s %s is in its last attempt, and waits until its values can be read: %s", job.kind, job.id, error)
        return Outcome(job._slot, "released", delay=_UNAVAILABLE_DELAY)
    if isinstance(error, MemoryError):  # The supervisor decides who is to blame.
        traceback.clear_frames(error.__traceback__)
        return Outcome(job._slot, "failed", error=_job_values.stored_error(job, error_parts(error)), out_of_memory=True)
    if job._app._hooks:
        job._exception = error
    parts = _job_values.stored_error(job, error_parts(error))
    if job._noticed or (isinstance(error, Cancelled) and job.cancelled):
        return Outcome(job._slot, "stopped", error=parts)
    verdict: Verdict = "dead" if isinstance(error, NotRetryable) else "failed"
    delay = error.delay if isinstance(error, RetryAfter) and verdict == "failed" else None
    outcome = Outcome(job._slot, verdict, error=parts, delay=delay, failed_step=failed_step(error))
    log_outcome(job.queue, job._task, outcome, None if _job_values.hides_texts(job) else error)
    return outcome


def _is_suspended(job: Job, error: BaseException) -> bool:
    """What has ended the run counts, and not what the handler has made of it."""
    if job._steps and job._steps._run.ending is not None:
        return isinstance(job._steps._run.ending, Suspended)
    return job._limit_reached is not None or isinstance(error, _LimitReached)  # Of another job in its batch.


def _waits_for_value(job: Job, error: ValueUnavailable) -> bool:
    """A missing key or store must not kill a task, unless its handler has started and must not start again."""
    if not error._reading or job.attempt != job.max_attempts:
        return False
    if error._missing and _job_values.is_old(job._task):
        return False
    return error._before_handler or not job._app.tasks[job.kind].at_most_once


def log_outcome(queue: str, task: _wire.Leased, outcome: Outcome, exception: BaseException | None = None) -> None:
    extra = {"switchyard": {"queue": queue, "kind": task.kind, "task": task.id, "attempt": task.attempt}}
    if outcome.error is None:
        log.warning("%s %s was interrupted, and will start again", task.kind, task.id, extra=extra)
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
        extra=extra,
    )
