"""From the payload of a leased task to the arguments of its function."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import msgspec

from . import _strict, _wire
from ._batch_signature import BatchSignature
from ._codec import Mismatch
from ._encoded import _envelope
from .errors import InvalidArguments, NotRetryable, Snooze

if TYPE_CHECKING:
    from .task import Task

_fields = msgspec.json.Decoder(dict[str, msgspec.Raw] | None).decode


def other_owner(task: Task[..., Any], leased: _wire.Leased) -> str:
    """Return the app that has added the task, if it meant a function of its own."""
    owner = leased.headers.get(_wire.APP_HEADER, "")
    return owner if task._owner and owner != task.app.name else ""


def arguments(task: Task[..., Any], leased: _wire.Leased) -> dict[str, Any]:
    """Return the arguments, or raise what becomes of a task that this function must not run."""
    app = task.app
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
        return named
    # A failure handler takes only what it needs.
    if len(sent := _fields(payload) or {}) > len(named) and _wire.FAILURE_HEADER not in leased.headers:
        name = "for a field of its payload" if app._codecs else repr(min(sent.keys() - named.keys())[:100])
        problem = f"{task.kind} has no parameter {name} in this worker"
        if app.strict:
            raise InvalidArguments(problem)  # A newer worker may get the retry.
        _strict.advise(f"{problem}, and runs without that argument")
    return named


def _lacks_codecs(task: Task[..., Any], leased: _wire.Leased) -> bool:
    """Warn of an envelope that the app cannot open, and report whether there is one."""
    return not task.app._codecs and _envelope.warn_if_encoded(leased, f"the payload of {task.kind}")
