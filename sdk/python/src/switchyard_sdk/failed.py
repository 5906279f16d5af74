"""What a failure handler learns."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal

import msgspec

from . import _wire
from ._encoded import _texts
from .errors import NotRetryable

if TYPE_CHECKING:
    from .values._chain import Chain


class FailedTask(msgspec.Struct, frozen=True, kw_only=True):
    """The task that a failure handler was added for, with its last error."""

    id: str
    queue: str
    kind: str
    key: str
    args: Any
    """Its arguments, as plain JSON. They are None if they were offloaded, and the store no longer has them."""
    attempts: int
    cause: Literal["failed", "dependency_failed", "expired", "cancelled"]
    type: str
    message: str
    stack: str
    details: Any
    dependency: _wire.Ref | None
    """The `id` and `queue` of the parent that has failed."""


def failed_task(handler: _wire.Leased, codecs: Chain | None) -> FailedTask:
    try:
        report = msgspec.json.decode(handler.headers[_wire.FAILURE_HEADER], type=dict[str, Any])
    except KeyError, msgspec.DecodeError:
        raise NotRetryable(f"{handler.kind} was not added as a failure handler", type="InvalidPayload") from None
    texts = [report.get("error" + name, "") for name in ("Type", "Message", "Stack")]
    details = _wire.Value(msgspec.Raw(report.get("errorDetails", "null")))
    error = _texts.readable_error(codecs, _wire.ErrorParts(texts[0], texts[1], texts[2], details))
    return FailedTask(
        **{name: report.get(name, "") for name in ("id", "queue", "kind", "key", "cause")},
        type=error.type,
        message=error.message,
        stack=error.stack,
        args=handler.decode(),
        attempts=report.get("attempts", 0),
        details=error.details.decode() if error.details else None,
        dependency=msgspec.convert(report.get("dependency"), _wire.Ref | None),
    )
