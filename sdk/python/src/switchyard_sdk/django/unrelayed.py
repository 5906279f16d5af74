"""Finds a task that is still in the outbox."""

import msgspec

from .. import _wire
from .._database import _sql

# A query that fails would abort the caller's transaction.
_READABLE = """SELECT count(*) = 2 FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE nspname = 'switchyard_outbox' AND relname IN ('tasks', 'rejected')
AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')"""

_FIND = """SELECT (
    SELECT json_build_object('id', id, 'queue', queue, 'kind', kind, 'json', payload, 'addedAt', created_at,
        'headers', coalesce(options -> 'headers', '{}'), 'state', state, 'lastError', error)::text
    FROM (
        SELECT id, queue, kind, payload, options, created_at, 'TASK_STATE_READY' AS state, '' AS error
        FROM switchyard_outbox.tasks
        UNION ALL
        SELECT id, queue, kind, payload, options, created_at, 'TASK_STATE_DEAD', message || ' (' || reason || ')'
        FROM switchyard_outbox.rejected
    ) AS every_row WHERE id = %(id)s::uuid AND queue = %(queue)s LIMIT 1
)"""


def find(aliases: set[str], queue: str, id: str) -> _wire.TaskInfo | None:
    """Describe a waiting row as a ready task, and a rejected one as dead."""
    values = {"queue": queue, "id": id}
    for alias in aliases:
        if _sql.scalar(alias, _READABLE, {}) and (row := _sql.scalar(alias, _FIND, values)):
            return msgspec.json.decode(row, type=_wire.TaskInfo)
    return None
