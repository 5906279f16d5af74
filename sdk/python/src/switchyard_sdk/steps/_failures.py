"""A step failure that is also an instance of the class that the function has raised.

The journal has only names. They select among the classes that this process has already, and none of their code runs.
"""

from __future__ import annotations

import abc
import contextlib
from typing import TYPE_CHECKING, Any, Self

import msgspec

from .. import _wire
from .._describe import class_name
from ..errors import Snooze, StepFailed

if TYPE_CHECKING:
    from ..app import App

_MAX_DETAILS = 4 << 10  # The server shortens longer ones.
_MAX_CLASSES = 32
# Python or the worker would treat these specially.
_NEVER = BaseExceptionGroup, StopIteration, StopAsyncIteration, MemoryError, Snooze, StepFailed


class _Details(_wire.Message):
    python_classes: list[str]
    details: _wire.Value | None = None


class _Matching(StepFailed):
    """It overrides what the other bases might define, since they are never initialised."""

    step = type = message = stack = ""
    child = details = None

    __str__ = BaseException.__str__
    __repr__ = BaseException.__repr__
    __setattr__ = BaseException.__setattr__
    __getattribute__ = BaseException.__getattribute__
    __eq__ = object.__eq__
    __hash__ = object.__hash__

    def __new__(cls) -> Self:
        builtin: Any = cls
        while builtin.__module__ != "builtins":
            builtin = builtin.__base__
        made: Self = builtin.__new__(cls)
        return made

    def __init_subclass__(cls) -> None:
        pass

    def __del__(self) -> None:
        pass

    def __bool__(self) -> bool:
        return True

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"a recorded failure has no {name!r}; read that inside the step's function")

    def __reduce__(self) -> tuple[Any, ...]:
        make, _, state = super().__reduce__()
        return make, (StepFailed,), state


def add_classes(parts: _wire.ErrorParts, error: Exception) -> None:
    """Put the names of the error's classes into its details, unless its type says it all."""
    if type(error).__module__ == "builtins" and parts.type == type(error).__name__:
        return
    names = [class_name(cls) for cls in type(error).__mro__ if issubclass(cls, Exception) and cls is not Exception]
    data = _wire.encode(_Details(names, parts.details))
    if len(data) <= _MAX_DETAILS:
        parts.details = _wire.Value(msgspec.Raw(data))


def matching(app: App, entry: _wire.Step) -> StepFailed:
    parts = entry.error or _wire.ErrorParts()
    try:
        noted = msgspec.json.decode(parts.details.data() if parts.details else b"", type=_Details)
    except msgspec.DecodeError:
        noted = _Details([parts.type], parts.details)
    failure = _instance(_classes(noted.python_classes))
    parts = msgspec.structs.replace(parts, details=noted.details)
    plain = StepFailed(app, msgspec.structs.replace(entry, error=parts))
    vars(failure).update(vars(plain))
    BaseException.__init__(failure, *plain.args)
    return failure


def _classes(names: list[str]) -> list[type]:
    """A class that a function defines exists once for each call, and the newest come first."""
    known: list[type] = [Exception]
    for cls in known:
        subclasses: list[type] = type.__subclasses__(cls)
        known += (sub for sub in reversed(subclasses) if not issubclass(sub, _NEVER))
    found = [cls for cls in known if type(cls) in (type, abc.ABCMeta) and class_name(cls) in names]
    return [cls for name in names[:_MAX_CLASSES] for cls in [c for c in found if class_name(c) == name][:_MAX_CLASSES]]


def _instance(classes: list[type]) -> StepFailed:
    failure = _Matching.__new__(_subclass((_Matching,)))
    for cls in classes:
        if cls not in type(failure).__mro__:
            with contextlib.suppress(TypeError):  # It allows no such subclass, but its bases may.
                failure = _Matching.__new__(_subclass((*type(failure).__bases__, cls)))
    return failure


def _subclass(bases: tuple[type, ...]) -> type[_Matching]:
    return type("StepFailed", bases, {"__module__": StepFailed.__module__})
