"""Runs a query in the caller's PostgreSQL transaction, whichever library it belongs to.

A query names its parameters like `%(this)s`, and returns one value.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from typing import Any

from ._commit import is_django
from .errors import InvalidArguments

_NO_SCHEMA = "3F000"
_ASYNC_ALCHEMY = "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection", "async_scoped_session"


def _is(target: object, module: str, *classes: str) -> bool:
    """Whoever has such an object has imported its module."""
    return any(isinstance(target, getattr(sys.modules.get(module), name, ())) for name in classes)


def _is_async(target: object) -> bool:
    return _is(target, "psycopg", "AsyncConnection") or _is(target, *_ASYNC_ALCHEMY)


def checked(target: object) -> object:
    """Return a connection, a session or an alias of Django's. An engine or a pool would use another transaction."""
    if target and is_django(target) and "django" in sys.modules:
        return "default" if target is True else target
    if (
        _is_async(target)
        or _is(target, "psycopg", "Connection")
        or _is(target, "sqlalchemy.engine", "Connection")
        or _is(target, "sqlalchemy.orm", "Session", "scoped_session")
    ):
        return target
    wanted = "a connection of psycopg 3, a session or connection of SQLAlchemy, or in Django True or an alias"
    raise InvalidArguments(f"expected {wanted}, got {type(target).__name__}")


def commits_at_once(target: Any) -> bool:
    if is_django(target):
        from django.db import connections

        return connections[target].get_autocommit()
    is_psycopg = _is(target, "psycopg", "Connection", "AsyncConnection")
    return bool(is_psycopg and target.autocommit and target.info.transaction_status.name == "IDLE")


def scalar(target: Any, query: str, values: dict[str, str]) -> Any:
    if _is_async(target):
        raise InvalidArguments(f"{type(target).__name__} needs the call whose name ends in _async")
    with _explained(target):
        if is_django(target):
            from django.db import connections

            _need_postgresql(connections[target].vendor)
            with connections[target].cursor() as cursor:
                cursor.execute(query, values)
                return cursor.fetchone()[0]
        if _is(target, "psycopg", "Connection"):
            with _cursor(target, "Cursor") as cursor:
                return cursor.execute(query, values, prepare=False).fetchone()[0]
        return target.scalar(_statement(target, query, values), values)


async def scalar_async(target: Any, query: str, values: dict[str, str]) -> Any:
    if is_django(target):
        from asgiref.sync import sync_to_async  # Django's transactions belong to a thread.

        return await sync_to_async(scalar)(target, query, values)
    if not _is_async(target):
        raise InvalidArguments(f"{type(target).__name__} blocks, so it needs the call without _async")
    with _explained(target):
        if _is(target, *_ASYNC_ALCHEMY):
            return await target.scalar(_statement(target, query, values), values)
        async with _cursor(target, "AsyncCursor") as cursor:
            await cursor.execute(query, values, prepare=False)
            return (await cursor.fetchone())[0]


def _cursor(connection: object, kind: str) -> Any:
    """The connection's own factories may expect other placeholders, or make other rows."""
    psycopg = sys.modules["psycopg"]
    return getattr(psycopg, kind)(connection, row_factory=psycopg.rows.tuple_row)


def _statement(target: Any, query: str, values: dict[str, str]) -> Any:
    statement = sys.modules["sqlalchemy"].text(query % {name: f"(:{name})" for name in values})
    _need_postgresql((target if hasattr(target, "dialect") else target.get_bind(clause=statement)).dialect.name)
    return statement


def _need_postgresql(vendor: str) -> None:
    if vendor != "postgresql":
        raise InvalidArguments(f"the outbox needs PostgreSQL, not {vendor}; add tasks with `on_commit` instead")


@contextlib.contextmanager
def _explained(target: object) -> Iterator[None]:
    """The error keeps its type, by which callers decide to repeat their transaction."""
    try:
        yield
    except Exception as error:
        if any(getattr(e, name, "") == _NO_SCHEMA for e in (error, error.__cause__) for name in ("sqlstate", "pgcode")):
            error.add_note(
                'Add "switchyard_sdk.django.outbox" to INSTALLED_APPS, and run `manage.py migrate`.'
                if is_django(target)
                else "Run the migration that `switchyard outbox sql` prints."
            )
        raise
