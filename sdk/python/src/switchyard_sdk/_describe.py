"""From an exception to the error that the server stores."""

import contextlib
import os
import traceback
from collections.abc import Iterator

import msgspec

from . import _wire
from ._codec import dump
from .errors import NotRetryable, RetryAfter, StepFailed

_TEXT_LIMIT = 16 << 10
_MAX_INNER = 16
_PLUMBING = [os.path.join(os.path.dirname(__file__), name) for name in ("worker", "_execution", "steps")]
# Where the standard library, database drivers and HTTP clients keep what their messages may leave out.
_CODES = "code", "errno", "returncode", "sqlstate", "pgcode", "sqlite_errorname", "status", "status_code"


def error_parts(error: BaseException) -> _wire.ErrorParts:
    if isinstance(error, StepFailed):  # It passes the root cause on.
        return _wire.ErrorParts(error.type, _text(str(error)), error.stack, error._details)
    frames = error.__traceback__
    while frames and os.path.dirname(frames.tb_frame.f_code.co_filename) in _PLUMBING:
        frames = frames.tb_next
    stack = "".join(traceback.format_exception(type(error), error, frames))
    for inner in _family(error):
        if codes := ", ".join(_codes(inner)):
            stack += f"{_type_name(inner)} has {codes}\n"
    name = _type_name(error)
    message = _message(error)
    details = None
    if isinstance(error, NotRetryable | RetryAfter):
        cause = error.__cause__ or error
        name = error.type or _type_name(cause)
        message = message or _message(cause)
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


def failed_step(error: BaseException) -> str:
    """Return the name of the nearest step whose failure has led to the error, or ""."""
    return next((one._entry_name for one in _family(error) if isinstance(one, StepFailed)), "")


def _family(error: BaseException) -> list[BaseException]:
    """Return the error, its causes and the members of groups, the nearest first."""
    found = [error]
    for one in found:
        cause = one.__cause__ if one.__suppress_context__ else one.__context__
        for other in (cause, *(one.exceptions if isinstance(one, BaseExceptionGroup) else ())):
            if other is not None and len(found) < _MAX_INNER and not any(other is known for known in found):
                found.append(other)
    return found


def _codes(error: BaseException) -> Iterator[str]:
    for name in _CODES:
        with contextlib.suppress(Exception):  # A property can raise anything.
            value = getattr(error, name, None) or getattr(getattr(error, "response", None), name, None)
            if isinstance(value, int | str):
                yield f"{name}={value!r:.100}"


def _type_name(error: BaseException) -> str:
    return class_name(type(error))


def class_name(kind: type) -> str:
    plain = kind.__module__ in ("builtins", "__main__", NotRetryable.__module__)
    return kind.__name__ if plain else f"{kind.__module__}.{kind.__qualname__}"


def _message(error: BaseException) -> str:
    try:
        if isinstance(error, BaseExceptionGroup):
            return f"{error}: " + "; ".join(f"{_type_name(e)}: {_message(e)}" for e in error.exceptions[:_MAX_INNER])
        return str(error)
    except Exception:
        return "<the exception cannot be printed>"


def _text(text: str) -> str:
    """Return a text that fits into a request. The server shortens it further."""
    if len(text) > _TEXT_LIMIT:
        text = f"{text[: _TEXT_LIMIT // 2]}…{text[-_TEXT_LIMIT // 2 :]}"
    return text.encode(errors="backslashreplace").decode()
