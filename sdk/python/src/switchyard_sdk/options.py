"""The options of a task."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from . import _wire
from ._database import _sql
from ._rules import START, Rule, choice, cost, duration, exactly, flag, integer, number, positive, render, text
from .handle import Handle

if TYPE_CHECKING:
    from .task import Task

Duration = float | timedelta
"""A number is in seconds."""


@dataclass(frozen=True)
class Retry:
    """Before attempt n+1, a task waits for `initial * multiplier**(n-1)`, at most `max`, less a random `jitter`."""

    initial: Duration | None = None
    """0 retries at once."""
    max: Duration | None = None
    multiplier: float | None = None
    jitter: float | None = None


@dataclass(frozen=True)
class Unique:
    """Merges a task with another one that has the same key and value."""

    value: str
    mode: Literal["keep_first", "replace", "debounce", "run_again"] = "keep_first"
    until_started: bool = False
    window: Duration | None = None
    debounce: Duration | None = None
    max_delay: Duration | None = None


class Options(TypedDict, total=False):
    """What `App.task` and `Task.using` take. An option that is left out or None has the queue's setting."""

    queue: str
    id: str | uuid.UUID | None
    """Adding the same ID again within ten minutes adds nothing."""
    delay: Duration | None
    run_at: datetime | None
    time_to_live: Duration | None
    max_attempts: int | None
    """-1 for no limit."""
    retry: Retry | None
    timeout: Duration | None
    lease_time: Duration | None
    priority: int | None
    """1 (first) to 5."""
    key: str | None
    unique: str | Unique | None
    fairness_key: str | None
    fairness_weight: float | None
    headers: Mapping[str, str] | None
    keep_result: Duration | None
    keep_completed: Duration | None
    after: Iterable[Handle[Any]] | None
    ignore_failed_dependencies: bool | None
    batch_size: int | None
    """Makes this the final task of a batch with so many members, or with -1 of one that is closed later."""
    member_of: Handle[Any] | None
    sticky_worker: str | None
    on_failure: Task[..., Any] | None
    """Is added, with the same arguments, when the task becomes dead or expires. See `Job.failed`."""
    on_cancel: bool | None
    """Adds `on_failure` also when the task is cancelled, purged or dropped."""
    children_inherit: bool | None
    """The children of its steps get its priority, fairness key and weight, unless they have their own."""
    cost: Mapping[str, float] | None
    """What each delivery takes of the rates of the queue's limit. A rate that it does not name counts 1."""
    on_commit: Any
    """Adds the task when a transaction commits: True or an alias for Django, or a SQLAlchemy session."""
    transaction: Any
    """Adds the task as part of a PostgreSQL transaction, in place of `on_commit`: a connection of psycopg 3,
    a session or connection of SQLAlchemy, or True or an alias for Django."""


class Declaration(Options, total=False):
    """What `App.task` and `App.batch_task` take."""

    dropped_fields: Literal["warn", "fail", "ignore"] | None
    """Overrides that of the app."""


class BatchDeclaration(Declaration, total=False):
    """What `App.batch_task` takes."""

    retry_singly: bool
    """If the function raises for a batch, it is called again for each task alone, in the same attempt."""
    one_request: bool
    """The function makes one request for all its tasks, so a batch counts once in the queue's limit."""


def attempts(value: object) -> object:
    if integer(value) < 1 and value != -1:
        raise ValueError("it counts the first attempt too, so 1 means no retries; -1 is no limit")
    return value


def queue_name(value: object) -> object:
    if not re.fullmatch(r"(?!\.\.?$)[\w.~-]+", text(value), re.ASCII):
        raise ValueError(f"{value!r} is not the name of a queue, which has letters, digits and . _ ~ -")
    return value


def _priority(value: object) -> object:
    if not 1 <= integer(value) <= 5:
        raise ValueError("it goes from 1 (first) to 5")
    return value


def _id(value: object) -> str:
    try:
        return str(uuid.UUID(str(value)))
    except ValueError:
        raise ValueError(f"{value!r} is not a UUID; make one with uuid.uuid5, or use `unique`") from None


def retry(value: object) -> dict[str, Any]:
    policy: Retry = exactly(Retry)(value)
    if policy.initial in (0, timedelta(0)):
        return {"no_backoff": True}
    rules = {"initial_backoff": duration, "max_backoff": duration, "multiplier": number, "jitter": number}
    return render(dict(zip(rules, (policy.initial, policy.max, policy.multiplier, policy.jitter), strict=True)), rules)


def _unique(value: object) -> dict[str, Any]:
    rules = {"value": text, "mode": choice("MODE_", "keep_first", "replace", "debounce", "run_again")}
    rules |= {"until_started": flag, "window": duration, "debounce": duration, "max_delay": duration}
    return render(vars(Unique(value) if isinstance(value, str) else exactly(str, Unique)(value)), rules)


def _ref(value: object) -> _wire.Ref:
    handle: Handle[Any] = exactly(Handle)(value)
    return _wire.Ref(handle.id, handle.queue, handle.key)


TASK_RULES: dict[str, Rule] = {
    "queue": queue_name,
    "id": _id,
    **START,
    "time_to_live": positive,
    "max_attempts": attempts,
    "retry": retry,
    "timeout": positive,
    "lease_time": positive,
    "priority": _priority,
    "key": text,
    "unique": _unique,
    "fairness_key": text,
    "fairness_weight": number,
    "headers": lambda headers: {text(name): text(value) for name, value in dict(headers).items()},
    "keep_result": positive,
    "keep_completed": duration,
    "after": lambda handles: [_ref(h) for h in handles],
    "ignore_failed_dependencies": flag,
    "batch_size": integer,
    "member_of": _ref,
    "sticky_worker": text,
    "on_failure": lambda task: task,
    "on_cancel": flag,
    "children_inherit": flag,
    "cost": cost,
    "on_commit": lambda target: target,
    "transaction": lambda target: None if target is False else _sql.checked(target),
}
