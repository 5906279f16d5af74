"""Looks up a task by its unique value."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlencode

from . import _wire
from .errors import InvalidArguments, ServerError

if TYPE_CHECKING:
    from .app import App


class _Found(_wire.Message):
    tasks: tuple[_wire.Ref, ...] = ()


def task_id(app: App, queue: str, unique: str, key: str, kind: str = "") -> str:
    # Without a queue, the server would look in all of them.
    if not (queue and unique and all(isinstance(part, str) for part in (queue, unique, key))):
        raise InvalidArguments("find needs a queue and a unique value, which must be strings, like the key")
    transport = app.client.transport
    query = urlencode({"queue": queue, "unique": unique, "key": key, "kind": kind})
    found: _Found = transport.json("GET", f"{transport.root}/tasks:find?{query}", into=_Found)
    if found.tasks:
        return found.tasks[0].id
    task = f"task of kind {kind!r}" if kind else "task"
    keyed = f"the key {key!r}" if key else "no key; if it has a key, pass that too"
    raise ServerError("TASK_NOT_FOUND", f"queue {queue!r} has no {task} with the unique value {unique!r} and {keyed}")
