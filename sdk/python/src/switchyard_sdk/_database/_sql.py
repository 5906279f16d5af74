"""Runs a query in the caller's PostgreSQL transaction, whichever library it belongs to.

A query names its parameters like `%(this)s`, and returns one value.
"""

import contextlib
import sys
from collections.abc import Iterator
from typing import Any

from ..errors import InvalidArguments
from ._commit import is_django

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


def is_alchemy(target: object) -> bool:
    return not is_django(target) and not _is(target, "psycopg", "Connection", "AsyncConnection")


def commits_at_once(target: Any) -> bool:
    """Return whether the library says so. SQLAlchemy reports a transaction even with AUTOCOMMIT."""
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
        return _alchemy_scalar(target, query, values)


async def scalar_async(target: Any, query: str, values: dict[str, str]) -> Any:
    if is_django(target):
        from asgiref.sync import sync_to_async  # Django's transactions belong to a thread.

        return await sync_to_async(scalar)(target, query, values)
    if not _is_async(target):
        raise InvalidArguments(f"{type(target).__name__} blocks, so it needs the call without _async")
    with _explained(target):
        if _is(target, *_ASYNC_ALCHEMY):
            return await _alchemy_scalar(target, query, values)
        async with _cursor(target, "AsyncCursor") as cursor:
            await cursor.execute(query, values, prepare=False)
            return (await cursor.fetchone())[0]


def _cursor(connection: object, kind: str) -> Any:
    """The connection's own factories may expect other placeholders, or make other rows."""
    psycopg = sys.modules["psycopg"]
    return getattr(psycopg, kind)(connection, row_factory=psycopg.rows.tuple_row)


def _alchemy_scalar(target: Any, query: str, values: dict[str, str]) -> Any:
    """An asynchronous target returns an awaitable."""
    statement = sys.modules["sqlalchemy"].text(query % {name: f"(:{name})" for name in values})
    if hasattr(target, "dialect"):
        _need_postgresql(target.dialect.name)
        return target.scalar(statement, values)
    try:
        bind = target.get_bind(clause=statement)
    except sys.modules["sqlalchemy.exc"].UnboundExecutionError:
        if (bind := _postgresql_bind(target)) is None:
            raise
        return target.scalar(statement, values, bind_arguments={"bind": bind})
    _need_postgresql(bind.dialect.name)
    return target.scalar(statement, values)


def _postgresql_bind(session: Any) -> Any:
    """Return the one PostgreSQL engine or connection among a session's `binds`, or None if it has no binds."""
    if hasattr(session, "registry"):  # A scoped session.
        session = session()
    session = getattr(session, "sync_session", session)
    binds = session.binds if hasattr(session, "binds") else session._Session__binds  # Public since SQLAlchemy 2.1.
    if not binds:
        return None
    candidates = {bind for bind in binds.values() if bind.dialect.name == "postgresql"}
    if len(candidates) > 1:
        raise InvalidArguments(
            "the session has several PostgreSQL binds; choose the one with the outbox, "
            'by passing session.connection(bind_arguments={"mapper": Model})'
        )
    bind = next(iter(candidates or binds.values()))
    _need_postgresql(bind.dialect.name)
    return bind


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
