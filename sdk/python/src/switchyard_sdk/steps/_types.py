"""The codecs of the values of steps and signals."""

from __future__ import annotations

import functools
import inspect
import sys
import types
import typing
from collections.abc import Awaitable, Coroutine, Iterable
from typing import Any

from msgspec import Raw

from .. import _dropped_fields, _strict, _wire
from .._codec import Codec, Mismatch
from .._encoded import _envelope
from .._json import _annotations
from ._journal import NEXT_MESSAGE, misfit, misuse

if typing.TYPE_CHECKING:
    from ..app import App
    from ..job import Job


def of_function(step: str, fn: Any, strict: bool) -> Codec:
    """Return the codec of what a function is declared to return."""
    if not callable(fn):
        raise misuse(step, f"expected a function and then its arguments, got {type(fn).__name__}")
    while isinstance(fn, functools.partial):
        fn = fn.func
    if hasattr(fn, "__wrapped__"):
        fn = inspect.unwrap(fn)
    if not hasattr(fn, "__qualname__"):
        fn = type(fn).__call__
    annotation = fn if isinstance(fn, type) else _annotations.declared(fn).get("return", Any)
    return of_type(step, annotation, getattr(fn, "__module__", ""), fn.__qualname__, strict)


def of_type(step: str, annotation: Any, module: str = "", label: str = "", strict: bool = False) -> Codec:
    try:
        try:
            return _codec(annotation, module, label, strict)
        except TypeError:  # Not every annotation has a hash.
            return _codec.__wrapped__(annotation, module, label, strict)
    except (NameError, TypeError) as error:
        raise misuse(step, f"its type cannot describe JSON: {error}") from None


@functools.lru_cache(1024)
def _codec(annotation: Any, module: str, label: str, strict: bool) -> Codec:
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    names = getattr(sys.modules.get(module), "__dict__", {})
    try:
        hint = typing.get_type_hints(holder, names, include_extras=True)["value"]
    except NameError as error:
        _strict.warn(f"{label}: its result must be plain JSON, because {error} at run time")
        hint = Any
    if typing.get_origin(hint) in (Awaitable, Coroutine):
        hint = (Any, *typing.get_args(hint))[-1]
    if hint is _wire.Signaled:  # `Handle.signal` as a step has recorded None in earlier releases.
        hint = _wire.Signaled | None
    return Codec(Any if hint in (typing.Self, typing.NoReturn, typing.Never) else hint, "bytes", label, strict)


def decode(job: Job, entry: _wire.Step, codec: Codec, is_own: bool = False) -> Any:
    """Return an entry's value. `is_own` says that this run has written it."""
    value = parse(entry, codec, job._app)
    if not is_own:
        check_fields(job, [(entry, codec)])
    return value


def check_fields(job: Job, values: Iterable[tuple[_wire.Step, Codec]]) -> None:
    """Warn or raise, once for all values of a step, if their types drop fields."""
    task = job._app.tasks.get(job.kind)
    policy = (task._dropped_fields if task else None) or job._app.dropped_fields
    if policy == "ignore":
        return
    found = [(entry, paths) for entry, codec in values if (paths := codec.dropped(_data(entry)))]
    if not found:
        return
    first = found[0][0]
    problem = _dropped_fields.describe(_subject(first), {path for _, paths in found for path in paths}, policy)
    if policy == "fail":
        raise misfit(first.name, problem)
    job.steps._run.warn(f'step "{first.name}": {problem}')


def _data(entry: _wire.Step) -> bytes | Raw:
    return (entry.value and entry.value.data()) or b"null"


def _subject(entry: _wire.Step) -> str:
    if entry.task:
        return f"the result of child {entry.task.id}"
    sent = "message" if entry.type == NEXT_MESSAGE else "signal"
    return f'the {sent} "{entry.signal}"' if entry.signal else "its recorded value"


def parse(entry: _wire.Step, codec: Codec, app: App) -> Any:
    try:
        return codec.decode(_data(entry))
    except Mismatch as error:
        what = _subject(entry)
        if not app._codecs and entry.value and _envelope.parse(entry.value):
            raise _envelope.unreadable(f'step "{entry.name}": {what} {_envelope.NO_CODECS}') from None
        raise misfit(entry.name, f"{what} does not fit: {error.text(app._codecs)}") from None
