"""The results of a task's parents, in their declared types.

The server forgets the kind of a completed task, so the producer notes the parents' kinds in a header of the dependent.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from . import _strict, _wire
from .errors import NotRetryable, ResultUnavailable
from .handle import Handle

if TYPE_CHECKING:
    from .app import App

BATCH_HEADER = "final-of-batch"

# With more, the header could take the room of the application's own.
_MAX_NOTE = 4096


def note(parents: Sequence[Handle[Any]]) -> str:
    """Return the distinct kinds, and the index of each parent's unless there is only one."""
    # The server drops repeated parents.
    kinds = {(p.queue, p.id): p._codec.kind if p._codec else "" for p in parents}.values()
    distinct = list(dict.fromkeys(kinds))
    text = _wire.encode([distinct, [distinct.index(kind) for kind in kinds if len(distinct) > 1]])
    return text.decode() if any(distinct) and len(text) <= _MAX_NOTE else ""


def handles(app: App, queue: str, task: _wire.Leased) -> list[Handle[Any]]:
    if task.after_incomplete or BATCH_HEADER in task.headers:
        if app.strict or not task.after:
            raise NotRetryable(
                "a batch passes no results, nor does a task keep its parents in another queue; "
                "use `after`, or add_batch with at most 1,000 members"
            )
        _strict.advise(f"{task.kind}: its parents do not include the members of its batch")
    parents = [_Parent(app, ref.queue or queue, ref.id, ref.key) for ref in task.after]
    with contextlib.suppress(ValueError, IndexError, msgspec.DecodeError):
        kinds, places = msgspec.json.decode(task.headers.get(_wire.KINDS_HEADER, ""), type=tuple[list[str], list[int]])
        for parent, place in list(zip(parents, places or [0] * len(parents), strict=True)):
            parent._kind = kinds[place]
    return list(parents)


class _Parent(Handle[Any]):
    _kind = ""
    _has_ended = True

    def _value(self, item: _wire.Item) -> Any:
        plain = super()._value(item)
        app = self._app
        kind = self._kind or (item.task.kind if item.task else "")
        task = app.tasks.get(kind) or app._remotes.get(kind)
        if app.strict:
            if task is None:
                problem = f"the app declares no task {kind!r}" if kind else "its producer has not noted its kind"
                raise ResultUnavailable(
                    f"the type of the result of parent {self.id} is unknown, because {problem}; "
                    "read it with task.handle(parent.id), or as plain JSON with app.handle(parent.queue, parent.id)"
                )
            return task.handle(self.id)._value(item)
        with contextlib.suppress(ResultUnavailable, TypeError):
            if task and task.handle(self.id)._value(item) != plain:
                _strict.advise(f"the results of {kind} reach its dependents as plain JSON, not in their declared type")
        return plain
