"""The codecs of the values of steps and signals."""

from __future__ import annotations

import functools
import inspect
import sys
import types
import typing
from collections.abc import Awaitable, Coroutine
from typing import Any

from .. import _strict, _wire
from .._codec import Codec, Mismatch
from .._encoded import _envelope
from .._json import _annotations
from ._journal import NEXT_MESSAGE, misfit, misuse

if typing.TYPE_CHECKING:
    from ..app import App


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
    return Codec(Any if hint in (typing.Self, typing.NoReturn, typing.Never) else hint, "bytes", label, strict)


def decode(entry: _wire.Step, codec: Codec, app: App) -> Any:
    try:
        return codec.decode((entry.value and entry.value.data()) or b"null")
    except Mismatch as error:
        sent = "message" if entry.type == NEXT_MESSAGE else "signal"
        what = f'the {sent} "{entry.signal}"' if entry.signal else "its recorded value"
        what = f"the result of child {entry.task.id}" if entry.task else what
        if not app._codecs and entry.value and _envelope.parse(entry.value):
            raise _envelope.unreadable(f'step "{entry.name}": {what} {_envelope.NO_CODECS}') from None
        raise misfit(entry.name, f"{what} does not fit: {error.text(app._codecs)}") from None
