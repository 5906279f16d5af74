"""What a running handler tells the limit of its queue."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import msgspec

from . import _reasons, _rules, _strict, _wire
from ._running import inside
from .errors import Cancelled, InvalidArguments, NotRetryable, ServerError, _LimitReached

if TYPE_CHECKING:
    from .job import Job

_WAIT = 5


def checked(cost: Mapping[str, float] | None, named: Mapping[str, float]) -> dict[str, float]:
    try:
        return _rules.cost({} if cost is None else cost) | _rules.cost(named)
    except (TypeError, ValueError) as error:
        raise InvalidArguments(f"the cost: {error}") from None


def take(job: Job, cost: Mapping[str, float]) -> bool:
    """Report whether the handler may make its call."""
    task = job._app.tasks.get(job.kind)
    if task and task.at_most_once:
        problem = f"{job.kind} has at_most_once, but take_cost can make a handler start again; give the task a `cost`"
        raise NotRetryable(problem, type="InvalidCost")
    if not job._task.lease_token:  # A direct call has no queue.
        return True
    if job._limit_reached:
        return False
    job.raise_if_cancelled()
    try:
        taken = bool(_send(job, "takeCost", {"cost": cost, "wait": _wire.duration(_WAIT)}, _WAIT).get("taken"))
    except ServerError as error:
        if error.reason in _reasons.LEASE_OVER:
            raise Cancelled("cancelled" if error.reason == "TASK_CANCELLED" else "lease_lost") from None
        raise
    job.raise_if_cancelled()
    return taken


def give_way(job: Job) -> _LimitReached:
    """End the attempt, whatever the handler does with the exception that this returns."""
    error = job._limit_reached = job._limit_reached or _LimitReached("the task waits for the limit of its queue")
    if (step := inside.get()) and step.job is job:
        step.limit_reached = error
    if job._steps:
        job._steps._run.give_way(error)
    return error


def correct(job: Job, cost: Mapping[str, float]) -> None:
    from ._transport._http import retryable

    if not cost:
        raise InvalidArguments("correct_cost needs the rates to correct, as in correct_cost(tokens=1200)")
    if not job._task.lease_token:
        return
    try:
        _send(job, "correctCost", {"cost": cost}, 0)
    except ServerError as error:
        if not retryable(error) and error.reason not in _reasons.LEASE_OVER:
            raise
        # The call is made and paid for. Failing the attempt would repeat it.
        logging.getLogger("switchyard").warning("cannot correct the cost of %s %s: %s", job.kind, job.id, error)


def _send(job: Job, action: str, fields: dict[str, Any], wait: float) -> dict[str, Any]:
    transport = job._app.client.transport
    body = _wire.encode({"leaseToken": job._task.lease_token, **fields})
    data = transport.request("POST", transport.path(job.queue, "/tasks:" + action), body, wait=wait)
    answer: dict[str, Any] = transport.parse(data, msgspec.json.decode)
    if answer.get("warning"):
        _strict.warn(f"queue {job.queue}: {answer['warning']}")
    return answer
