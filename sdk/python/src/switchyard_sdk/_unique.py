"""Cancels all unfinished tasks that have a unique value."""

from __future__ import annotations

import contextlib
import logging
import time
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from . import _wire
from .errors import InvalidArguments

if TYPE_CHECKING:
    from .app import App

_MAX_REQUESTS = 100
_MAX_NAMED = 10
_LOOK_SECONDS = 2

log = logging.getLogger("switchyard")


class CancelledTask(NamedTuple):
    """A task that `cancel_unique` has cancelled."""

    id: str
    queue: str
    """For a dead letter, the queue in which it was."""
    state: str
    """What it was before, as in `TaskInfo`."""


class CancelledTasks(list[CancelledTask]):
    """What `cancel_unique` has cancelled. Both attributes mean that tasks may be left, and come with a warning."""

    unsearched_queue: str = ""
    """The dead-letter queue, if it is too long to search or the caller may not cancel tasks there."""
    more: bool = False
    """The call has stopped after 100 requests; repeat it."""


class Name(NamedTuple):
    queue: str
    unique: str
    key: str
    kind: str = ""


class _Item(_wire.Message):
    task: _wire.Ref
    state: str = ""


class _Answer(_wire.Message):
    tasks: list[_Item] = []  # noqa: RUF012
    more: bool = False
    unsearched_queue: str = ""


_decode_answer = msgspec.json.Decoder(_Answer).decode


def cancel(app: App, name: Name) -> CancelledTasks:
    if not (name.queue and name.unique and all(isinstance(part, str) for part in name)):
        raise InvalidArguments("cancel_unique needs a queue and a unique value, which must be strings, like the key")
    cancelled = CancelledTasks()
    for _ in range(_MAX_REQUESTS):
        answer = _post(app, name, dry_run=False)
        cancelled += _tasks(answer)
        cancelled.unsearched_queue = answer.unsearched_queue
        cancelled.more = answer.more
        if not answer.more:
            break
    if cancelled.more:
        log.warning("queue %s has more tasks with that unique value; call cancel_unique again", name.queue)
    if cancelled.unsearched_queue:
        log.warning(
            "cancel_unique could not search all of queue %s, so dead letters may be left", answer.unsearched_queue
        )
    return cancelled


def warn_of_others(app: App, name: Name, id: str) -> None:
    """Name what a cancel of one task has left. That cancel has succeeded, so nothing here may fail it."""
    with contextlib.suppress(Exception):
        answer = _post(app, name, dry_run=True, deadline=time.monotonic() + _LOOK_SECONDS)
        others = [f"{one.queue}/{one.id} ({one.state})" for one in _tasks(answer) if one[:2] != (id, name.queue)]
        if others:
            named = ", ".join(others[:_MAX_NAMED]) + (" and more" if answer.more or others[_MAX_NAMED:] else "")
            log.warning("the cancel of %s has left tasks with its unique value: %s; use cancel_unique", id, named)


def _post(app: App, name: Name, dry_run: bool, deadline: float | None = None) -> _Answer:
    transport = app.client.transport
    body = _wire.encode({"unique": name.unique, "key": name.key, "kind": name.kind, "dryRun": dry_run})
    data = transport.request("POST", transport.path(name.queue, "/tasks:cancelUnique"), body, deadline=deadline)
    return transport.parse(data, _decode_answer)


def _tasks(answer: _Answer) -> list[CancelledTask]:
    return [
        CancelledTask(item.task.id, item.task.queue, item.state.removeprefix("TASK_STATE_").lower())
        for item in answer.tasks
    ]
