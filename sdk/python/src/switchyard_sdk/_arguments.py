"""From the payload of a leased task to the arguments of its function."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import msgspec

from . import _strict, _wire
from ._codec import Mismatch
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
    app, payload = task.app, leased.data() or b"{}"
    if task._owner and (owner := other_owner(task, leased)):
        problem = f"the apps {owner!r} and {app.name!r} both have a task {task.kind}; give it another kind or queue"
        if app.strict:
            _strict.warn(problem)
            raise Snooze(random.uniform(0.1, 1))
        _strict.advise(f"{problem}. They run each other's tasks")
    try:
        named: dict[str, Any] = task.signature.codecs[0].decode(payload)
    except Mismatch as error:
        raise NotRetryable(f"{task.kind}: {error}", type="InvalidPayload") from None
    # A failure handler takes only what it needs.
    if len(sent := _fields(payload) or {}) > len(named) and _wire.FAILURE_HEADER not in leased.headers:
        problem = f"{task.kind} has no parameter {min(sent.keys() - named.keys())[:100]!r} in this worker"
        if app.strict:
            raise InvalidArguments(problem)  # A newer worker may get the retry.
        _strict.advise(f"{problem}, and runs without that argument")
    return named
