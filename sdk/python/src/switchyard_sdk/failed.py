"""What a failure handler learns."""

from typing import Any, Literal

import msgspec

from . import _wire
from .errors import NotRetryable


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


def failed_task(handler: _wire.Leased) -> FailedTask:
    try:
        report = msgspec.json.decode(handler.headers[_wire.FAILURE_HEADER], type=dict[str, Any])
    except KeyError, msgspec.DecodeError:
        raise NotRetryable(f"{handler.kind} was not added as a failure handler", type="InvalidPayload") from None
    return FailedTask(
        **{name: report.get(name, "") for name in ("id", "queue", "kind", "key", "cause")},
        **{name: report.get("error" + name.title(), "") for name in ("type", "message", "stack")},
        args=handler.decode(),
        attempts=report.get("attempts", 0),
        details=msgspec.json.decode(report.get("errorDetails", "null")),
        dependency=msgspec.convert(report.get("dependency"), _wire.Ref | None),
    )
