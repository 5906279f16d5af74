"""From the payload of a leased task to the arguments of its function."""

from __future__ import annotations

import random
import time
from typing import TYPE_CHECKING, Any

import msgspec

from . import _dropped_fields, _strict, _wire
from ._batch_signature import BatchSignature
from ._codec import Mismatch
from ._encoded import _envelope
from .errors import InvalidArguments, NotRetryable, Snooze

if TYPE_CHECKING:
    from .job import Job
    from .task import Task

_fields = msgspec.json.Decoder(dict[str, msgspec.Raw] | None).decode


def other_owner(task: Task[..., Any], leased: _wire.Leased) -> str:
    """Return the app that has added the task, if it meant a function of its own."""
    owner = leased.headers.get(_wire.APP_HEADER, "")
    return owner if task._owner and owner != task.app.name else ""


def arguments(task: Task[..., Any], job: Job) -> dict[str, Any]:
    """Return the arguments, or raise what becomes of a task that this function must not run."""
    app = task.app
    leased = job._task
    payload = leased.data() or b"{}"
    if task._owner and (owner := other_owner(task, leased)):
        problem = f"the apps {owner!r} and {app.name!r} both have a task {task.kind}; give it another kind or queue"
        if app.strict:
            _strict.warn(problem)
            raise Snooze(random.uniform(0.1, 1))
        _strict.advise(f"{problem}. They run each other's tasks")
    try:
        named = task.signature.decode(payload)
    except Mismatch as error:
        if _lacks_codecs(task, leased):
            unavailable = _envelope.unreadable(f"the payload of {task.kind} {_envelope.NO_CODECS}")
            unavailable._before_handler = True
            raise unavailable from None
        if _wire.FAILURE_HEADER in leased.headers and not task.signature._names:
            return {}  # The payload of a batch handler need not be an object.
        raise NotRetryable(f"{task.kind}: {error.text(app._codecs)}", type="InvalidPayload") from None
    if isinstance(task.signature, BatchSignature):
        _lacks_codecs(task, leased)
        if task.signature.codecs[0].declared.records:
            _check_fields(task, job, payload)
        return named
    sent = _fields(payload) or {}
    has_unknown = len(sent) > len(named)
    # A failure handler takes only what it needs.
    if has_unknown and _wire.FAILURE_HEADER not in leased.headers:
        name = "for a field of its payload" if app._codecs else repr(min(sent.keys() - named.keys())[:100])
        problem = f"{task.kind} has no parameter {name} in this worker"
        if app.strict:
            raise InvalidArguments(problem)  # A newer worker may get the retry.
        if _policy(task) == "fail" or _has_journal(job):
            _check_fields(task, job, payload)
            return named
        if _policy(task) == "warn":
            _strict.advise(f"{problem}, and runs without that argument")
    if task.signature.codecs[0].declared.records > 1:  # The first has the arguments as its fields.
        known = _wire.encode({name: sent[name] for name in named}) if has_unknown else payload
        _check_fields(task, job, known)
    return named


def _check_fields(task: Task[..., Any], job: Job, payload: bytes | msgspec.Raw) -> None:
    policy = _policy(task)
    is_sample = policy == "warn" and not _has_journal(job)
    if policy == "ignore" or (is_sample and not task._sampler.is_due()):
        return
    started = time.monotonic()
    paths = task.signature.codecs[0].dropped(payload)
    problem = _dropped_fields.describe(f"the payload of {task.kind} {job.id}", paths, policy) if paths else ""
    if is_sample:
        task._sampler.searched(started, problem)
    elif problem and policy == "fail":
        raise InvalidArguments(problem)  # Another version may get the retry.
    elif problem:
        job.steps._run.warn(problem)


def _policy(task: Task[..., Any]) -> _dropped_fields.Policy:
    return task._dropped_fields or task.app.dropped_fields


def _has_journal(job: Job) -> bool:
    return job._task.journal is not None and bool(job._task.lease_token)


def _lacks_codecs(task: Task[..., Any], leased: _wire.Leased) -> bool:
    """Warn of an envelope that the app cannot open, and report whether there is one."""
    return not task.app._codecs and _envelope.warn_if_encoded(leased, f"the payload of {task.kind}")
