"""The calls of the schema switchyard_outbox."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from msgspec import Raw

from . import _strict, _wire
from ._adds._sizes import fitting
from ._database import _sql
from .errors import InvalidArguments

if TYPE_CHECKING:
    from .task import Prepared

ADD = "SELECT switchyard_outbox.add(%(queue)s, %(kind)s, %(payload)s::text::json, %(options)s::text::json)::text"
# Payloads travel as strings, so that they keep their bytes. PostgreSQL calls a volatile function after it has sorted.
_ADD_MANY = """
SELECT array_to_string(ARRAY(
    SELECT switchyard_outbox.add(t ->> 'queue', t ->> 'kind', (t ->> 'payload')::json, (t ->> 'options')::json)
    FROM jsonb_array_elements(%(tasks)s::text::jsonb) WITH ORDINALITY AS tasks(t, n) ORDER BY n
), ',')
"""
_FIRST_TIME = "SELECT switchyard_outbox.first_time(%(key)s)"
# A write gives its transaction an ID, which only a query in the same transaction sees.
_HAS_COMMITTED = "SELECT pg_current_xact_id_if_assigned() IS NULL"
_NO_TRANSACTION = (
    "first_time was called outside a transaction, as with AUTOCOMMIT, so its mark has committed without your changes. "
    "If they fail, a retry skips them."
)
_MARK = "b0c5-0b"


def marked(id: str) -> str:
    """Return an ID which tells every SDK that its task may not have reached the server yet."""
    return id[:19] + _MARK + id[26:]


def is_marked(id: str) -> bool:
    return id[19:26] == _MARK and re.fullmatch(r"[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-.{7}[0-9a-f]{10}", id) is not None


def values(prepared: Prepared[Any], stored: Raw | None = None) -> dict[str, str]:
    """Return the parameters of ADD."""
    task = prepared.task
    options = prepared._spec() | {"id": prepared.handle.id, "namespace": task.app.client.transport.settings.namespace}
    del options["kind"], options["json"]
    payload = bytes(stored or prepared._stored()).decode()
    return {"queue": task.queue, "kind": task.kind, "payload": payload, "options": _wire.encode(options).decode()}


def add_many(tasks: list[Prepared[Any]]) -> None:
    """Add tasks that have the same transaction, in their order."""
    rows = []
    for prepared in tasks:
        with prepared._middleware():
            rows.append(_wire.encode(values(prepared)))
    for chunk, parameters in _chunks(tasks, rows):
        _added(chunk, _sql.scalar(chunk[0].task.transaction, _ADD_MANY, parameters))


async def add_many_async(tasks: list[Prepared[Any]]) -> None:
    rows = []
    for prepared in tasks:
        with prepared._middleware():
            rows.append(_wire.encode(values(prepared, await prepared._stored_async())))
    for chunk, parameters in _chunks(tasks, rows):
        _added(chunk, await _sql.scalar_async(chunk[0].task.transaction, _ADD_MANY, parameters))


def _chunks(tasks: list[Prepared[Any]], rows: list[bytes]) -> Iterator[tuple[list[Prepared[Any]], dict[str, str]]]:
    """Yield the tasks and the parameters of each query, which has the limits of a request to the server."""
    start = 0
    while start < len(rows):
        end = start + fitting(rows[i] for i in range(start, len(rows)))
        yield tasks[start:end], {"tasks": f"[{b','.join(rows[start:end]).decode()}]"}
        start = end


def _added(tasks: list[Prepared[Any]], ids: str) -> None:
    for prepared, id in zip(tasks, ids.split(","), strict=True):
        prepared._added(_wire.Item(id=id))


def first_time(transaction: object, key: str) -> bool:
    """Return whether no committed transaction has passed this key, such as a task's ID or the key of a step.

    Call it first in the transaction, and make your changes only if it is true. It waits for another transaction
    that has passed the key and is still open. `transaction` is what the option of that name takes.
    """
    target = _open(transaction)
    first = bool(_sql.scalar(target, _FIRST_TIME, {"key": key}))
    if first and _sql.is_alchemy(target) and _sql.scalar(target, _HAS_COMMITTED, {}):
        _strict.warn(_NO_TRANSACTION)
    return first


async def first_time_async(transaction: object, key: str) -> bool:
    """The asynchronous form of `first_time`."""
    if isinstance(_sql.checked(transaction), str):
        from asgiref.sync import sync_to_async

        return await sync_to_async(first_time)(transaction, key)
    target = _open(transaction)
    first = bool(await _sql.scalar_async(target, _FIRST_TIME, {"key": key}))
    if first and _sql.is_alchemy(target) and await _sql.scalar_async(target, _HAS_COMMITTED, {}):
        _strict.warn(_NO_TRANSACTION)
    return first


def _open(transaction: object) -> object:
    target = _sql.checked(transaction)
    if _sql.commits_at_once(target):
        raise InvalidArguments("first_time needs an open transaction, or its mark would commit without your changes")
    return target
