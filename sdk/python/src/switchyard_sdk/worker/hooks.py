"""Calls the hooks of `App.on_outcome`."""

import logging

from .. import _reasons, _wire
from .._encoded import _info, _job_values, _texts
from .._execution.report import Outcome
from .._running import current
from ..errors import InvalidEnvelope, ServerError, ValueUnavailable
from ..job import Job
from ..outcome import AttemptOutcome, State

log = logging.getLogger("switchyard.worker")

_ENDS: dict[str, State] = {
    "TASK_STATE_DEAD": "dead",
    "TASK_STATE_RETRYING": "retrying",
    "TASK_STATE_SUPERSEDED": "superseded",
    "TASK_DEAD": "dead",
    "TASK_EXPIRED": "dead",
    "TASK_MOVED": "dead",
    "TASK_SUPERSEDED": "superseded",
}


def stored(task: _wire.Leased, outcome: Outcome, answer: _wire.Item | ServerError) -> tuple[State, Outcome]:
    """Tell from the answer to a report what has become of the attempt."""
    completed = outcome.verdict == "completed"
    if isinstance(answer, _wire.Item):
        return "completed" if completed else _ENDS.get(answer.state, "released"), outcome
    if completed and answer.reason == "TASK_ALREADY_COMPLETED":
        return "completed", outcome
    if answer.reason in ("TASK_CANCELLED", "QUEUE_NOT_FOUND"):
        return "cancelled", Outcome(0, "released")
    # The server has failed the attempt by itself, or will when the lease ends.
    refusal = _wire.ErrorParts("LeaseLost" if answer.reason in _reasons.LEASE_OVER else "ServerError", str(answer))
    state = _ENDS.get(answer.reason, "dead" if task.attempt == task.max_attempts else "retrying")
    return state, Outcome(0, "failed", error=outcome.error or refusal)


def call(job: Job, state: State, outcome: Outcome) -> None:
    """It sets `current_job`, so give it a context of its own."""
    current.set(job)
    error = outcome.error or _wire.ErrorParts()
    if job._app._hooks:
        error = _texts.readable_error(job._app._codecs, error)
    exception = job._exception
    job._exception = None
    result, value_error = _wire.plain_or_error(_decode(job, outcome.result))
    told = AttemptOutcome(
        state=state,
        result=result,
        value_error=value_error,
        type=error.type,
        message=error.message,
        stack=error.stack,
        details=error.details.decode() if error.details else None,
        exception=exception,
    )
    for hook in job._app._hooks:
        try:
            hook(job, told)
        except BaseException:
            log.exception("a hook has failed for %s %s", job.kind, job.id)


def _decode(job: Job, result: _wire.Value | None) -> _wire.Value | None:
    """Decode the job's values, and return the result. The supervisor has only their stored forms."""
    codecs = job._app._codecs
    if codecs is None or not job._app._hooks:
        return result
    job._task.journal = None
    try:
        _job_values.decode(codecs, job)
    except (ValueUnavailable, InvalidEnvelope) as error:
        job._task._assign(_wire.Value())
        job._task.checkpoint = _wire.Unreadable.because(error)
    return codecs.decode_or_defer(result, _info.RESULT)
