"""What a codec can learn about a value."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

PAYLOAD = "payload"
RESULT = "result"
CHECKPOINT = "checkpoint"
STEP = "step"
SIGNAL = "signal"
MESSAGE = "message"
STREAM = "stream"
LOG = "log"
ERROR = "error"

NEVER_OFFLOADED = STREAM, LOG, ERROR

_ROLES_IN_JOURNAL = {
    "STEP_TYPE_CHILD": RESULT,
    "STEP_TYPE_GATHER": RESULT,
    "STEP_TYPE_ADD": RESULT,
    "STEP_TYPE_RECEIVE": SIGNAL,
    "STEP_TYPE_SIGNAL": SIGNAL,
    "STEP_TYPE_NEXT_MESSAGE": MESSAGE,
    "STEP_TYPE_MESSAGE": MESSAGE,
}


class ValueInfo(msgspec.Struct, frozen=True):
    """Says which task a value belongs to. A signal or a message belongs to the task that gets it."""

    role: str
    """payload, result, checkpoint, step, signal, message, stream, log or error. Later releases may have more."""
    namespace: str = ""
    queue: str = ""
    id: str = ""
    """It can be empty for the payload of a new task."""
    kind: str = ""
    key: str = ""
    fairness_key: str = ""
    headers: Mapping[str, str] = {}
    tenant: str = ""
    """The tenant whose key encrypts the stored payload of the task, if any."""
    parent: ValueInfo | None = None
    """The running task, for the payload of its child or its continuation. Either may yet inherit its fairness key."""


def role_in_journal(step_type: str) -> str:
    return _ROLES_IN_JOURNAL.get(step_type, STEP)


def of_fields(role: str, namespace: str, queue: str, task: Mapping[str, Any]) -> ValueInfo:
    """`task` has the fields of the server's JSON, by either of their names."""
    return ValueInfo(
        role,
        namespace,
        queue,
        id=task.get("id", ""),
        kind=task.get("kind", ""),
        key=task.get("key", ""),
        fairness_key=task.get("fairness_key") or task.get("fairnessKey", ""),
        headers=task.get("headers", {}),
    )
