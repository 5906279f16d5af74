"""Schedules that are declared in code."""

from __future__ import annotations

import logging
from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, TypedDict
from urllib.parse import quote

import msgspec

from . import _rules, _wire
from ._encoded import _info
from .errors import InvalidArguments
from .options import Duration

if TYPE_CHECKING:
    from ._transport._http import Transport
    from .task import Prepared

_log = logging.getLogger("switchyard")


class Times(TypedDict, total=False):
    """When a schedule fires. It needs `cron` or `every`."""

    cron: str
    time_zone: str
    every: Duration
    start_at: datetime
    end_at: datetime
    jitter: Duration
    missed: Literal["one", "skip", "all"]
    max_missed: int
    grace: Duration
    overlap: Literal["allow", "skip", "replace"]


_RULES: dict[str, _rules.Rule] = {
    "cron": _rules.text,
    "time_zone": _rules.text,
    "every": _rules.duration,
    "start_at": _rules.moment,
    "end_at": _rules.moment,
    "jitter": _rules.duration,
    "missed": _rules.choice("MISSED_", "one", "skip", "all"),
    "max_missed": _rules.integer,
    "grace": _rules.duration,
    "overlap": _rules.choice("OVERLAP_", "allow", "skip", "replace"),
}


class Schedule(msgspec.Struct, frozen=True):
    queue: str
    name: str
    spec: str

    def encoded(self, namespace: str, encode: Callable[[msgspec.Raw, _info.ValueInfo], msgspec.Raw]) -> Schedule:
        """A declared schedule has a plain payload, so that importing an app needs no store."""
        spec = msgspec.json.decode(self.spec, type=dict[str, msgspec.Raw])
        task = msgspec.json.decode(spec["task"], type=dict[str, msgspec.Raw])
        info = _info.of_fields(_info.PAYLOAD, namespace, self.queue, msgspec.json.decode(spec["task"]))
        task["json"] = encode(task["json"], info)
        return Schedule(self.queue, self.name, _wire.encode({**spec, "task": task}).decode())

    def put(self, transport: Transport, owner: str) -> None:
        path = transport.path(self.queue, f"/schedules/{quote(self.name, safe='')}:put")
        put: dict[str, Any] = transport.json("POST", path, {"spec": msgspec.Raw(self.spec), "owner": owner})
        for warning in put.get("schedule", {}).get("warnings", ()):
            _log.warning("schedule %s/%s: %s", self.queue, self.name, warning)


def declare(name: str, task: Prepared[Any], times: Times) -> Schedule:
    spec = _rules.render(times, _RULES)
    if ("cron" in spec) == ("every" in spec):
        raise InvalidArguments(f"schedule {name!r} needs either `cron` or `every`")
    return Schedule(task.task.queue, name, _wire.encode({**spec, "task": task._spec()}).decode())


def prune(transport: Transport, owner: str, keep: list[Schedule]) -> None:
    """Mark the owner's other schedules for deletion, and put back those of `keep` that somebody has deleted."""
    refs = [{"queue": s.queue, "name": s.name} for s in keep]
    pruned: dict[str, Any] = transport.json("POST", transport.root + "/schedules:prune", {"owner": owner, "keep": refs})
    for schedule, ref in zip(keep, refs, strict=True):
        if ref in pruned.get("missing", ()):
            schedule.put(transport, owner)
