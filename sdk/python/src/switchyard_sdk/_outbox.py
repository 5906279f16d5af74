"""The calls of the schema switchyard_outbox."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from . import _sql, _wire
from .errors import InvalidArguments

if TYPE_CHECKING:
    from .task import Prepared

ADD = "SELECT switchyard_outbox.add(%(queue)s, %(kind)s, %(payload)s::text::json, %(options)s::text::json)::text"
_FIRST_TIME = "SELECT switchyard_outbox.first_time(%(key)s)"
_MARK = "b0c5-0b"


def marked(id: str) -> str:
    """Return an ID which tells every SDK that its task may not have reached the server yet."""
    return id[:19] + _MARK + id[26:]


def is_marked(id: str) -> bool:
    return id[19:26] == _MARK and re.fullmatch(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-.{7}[0-9a-f]{10}", id) is not None


def values(prepared: Prepared[Any]) -> dict[str, str]:
    """Return the parameters of ADD."""
    task = prepared.task
    options = prepared._spec() | {"id": prepared.handle.id, "namespace": task.app.client.transport.settings.namespace}
    del options["kind"], options["json"]
    payload = prepared.payload.decode()
    return {"queue": task.queue, "kind": task.kind, "payload": payload, "options": _wire.encode(options).decode()}


def first_time(transaction: object, key: str) -> bool:
    """Return whether no committed transaction has passed this key, such as a task's ID or the key of a step.

    Call it first in the transaction, and make your changes only if it is true. It waits for another transaction
    that has passed the key and is still open. `transaction` is what the option of that name takes.
    """
    return bool(_sql.scalar(_open(transaction), _FIRST_TIME, {"key": key}))


async def first_time_async(transaction: object, key: str) -> bool:
    """The asynchronous form of `first_time`."""
    if isinstance(_sql.checked(transaction), str):
        from asgiref.sync import sync_to_async

        return await sync_to_async(first_time)(transaction, key)
    return bool(await _sql.scalar_async(_open(transaction), _FIRST_TIME, {"key": key}))


def _open(transaction: object) -> object:
    target = _sql.checked(transaction)
    if _sql.commits_at_once(target):
        raise InvalidArguments("first_time needs an open transaction, or its mark would commit without your changes")
    return target
