"""Decides what a task that the worker holds needs next. It does no I/O and reads no clock."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Literal

import msgspec

from .. import _wire
from .._encoded import _texts
from .._execution.report import Outcome
from ..errors import CancelReason
from .demand import Subscription
from .messages import ENDED, WAITING

if TYPE_CHECKING:
    from .process import Process

HEARTBEAT = 15
_MAX_WAIT = 1.0
# A second after a timeout, the server gives the key to the next task.
_KEY_GRACE = 0.6
# The tasks of a frozen child must be given back within that second too.
_FROZEN_AFTER = 0.3
_SHORTEST_RENEWED = 0.5

Step = Literal["skip", "release", "timeout", "lease_lost", "kill"]


@dataclass(slots=True)
class Timing:
    """Most tasks end before they need this."""

    lease_time: float
    expires: float
    renew_at: float
    timeout: float
    start_by: float
    renewal_failed: bool = False
    watched: bool = False
    paused: bool = False
    """Its process is at a breakpoint. Each renewal defers the server's timeout."""
    progress: _wire.Progress | None = None
    progress_sent: bool = False
    progress_sending: bool = False

    @property
    def interval(self) -> float:
        return min(self.lease_time / 3, HEARTBEAT)


class Lease(msgspec.Struct, eq=False):
    """Until it is reported, a lease is in `LeaseManager.leases`, and in exactly one of three places:

        place                   quarantined   process     moves on to
        `subscription.waiting`  False         None        a child, in `Process.give`
        `Suspects`              True          None        either other place, in `Suspects._start`
        `process.leases`        False         its child   `Suspects` after a crash, in `Suspects.child_ended`

    Only `LeaseManager.settle` sets `reported`, and nothing clears it, so each lease has one report. A reported lease
    keeps its `slot` until its child has answered for it, and its `process`, which calls the hooks.

    `slot`, `skip`, `parked`, `batch` and `weight` describe its stay in that child, and mean nothing without one.
    """

    task: _wire.Leased
    subscription: Subscription
    received: float
    server_time: datetime
    process: Process | None = None
    slot: int = 0
    timing: Timing | None = None
    skip: bool = False
    """Its child is told not to start it."""
    stop: CancelReason | None = None
    """The first reason stays. Only `Suspects.child_ended` clears it, for a timeout that may be a neighbour's fault."""
    stopped_at: float = 0
    reported: bool = False
    quarantined: bool = False
    """It waits for its turn among the suspects, not in its subscription."""
    restarted: bool = False
    """Its handler starts again, and has not logged a line since."""
    parked: bool = False
    """Its handler has waited for a subtask, and has given up its slot."""
    fill_by: float = 0
    """Until when it waits for its batch to fill. It is 0 for a task that runs singly, as every suspect does."""
    group: object = None
    """What it shares with the other leases of a batch that the server has formed."""
    deferred: bool = False
    """Its timeout starts with the call of its batch. Each renewal defers that of the server, if it has one."""
    filled_for: float = 0
    """By how much `start_timeout` has moved `received`."""
    batch: Sequence[Lease] = ()
    """The leases that its child has got for the same call, including itself."""
    weight: int = 1
    """How many slots of its pool it takes. In a batch, one lease takes one and the others none."""


def timing(lease: Lease, own_timeout: float | None) -> Timing:
    """own_timeout applies if the server has none. 0 is no limit."""
    lease_time = (lease.task.lease_deadline - lease.server_time).total_seconds()
    timeout = _wire.seconds(lease.task.timeout) or own_timeout or math.inf
    # A timeout counts from the start of the lease, so little of it may be spent waiting.
    granted = lease.received - lease.filled_for
    start_by = granted + min(_MAX_WAIT + lease.subscription.batch_wait, timeout / 10)
    if lease.deferred:
        start_by = granted + lease.subscription.batch_wait + min(_MAX_WAIT, timeout / 10)
    t = Timing(lease_time, granted + lease_time, 0, timeout, start_by)
    t.renew_at = granted + t.interval
    if lease.filled_for:
        _follow_start(t, lease.received)
    return t


def longest_fill(timeout: float) -> float:
    """While a timeout is running, filling takes at most half of the time that its task may wait."""
    return timeout / 20


def start_timeout(lease: Lease, now: float) -> None:
    """The batch of a deferred lease goes to a child."""
    lease.filled_for += now - lease.received
    lease.received = now
    if lease.timing:
        _follow_start(lease.timing, now)


def _follow_start(t: Timing, now: float) -> None:
    t.start_by = min(t.start_by, now + t.timeout / 10)
    # A lease is no longer than its timeout, so the shortest can seem to run out between two renewals.
    t.expires = max(t.expires, now + min(t.timeout, _SHORTEST_RENEWED))


def batch_goes_on(lease: Lease) -> bool:
    """A call has to stop only when all its tasks have to. The time that it gets counts from the last of them."""
    others = (other for other in reversed(lease.batch) if not (other.reported or _has_ended(other)))
    return any(not other.stop or other.stopped_at > lease.stopped_at for other in others)


def _has_ended(lease: Lease) -> bool:
    """Its outcome may never leave a child that is frozen."""
    return lease.process is not None and lease.process.scoreboard.state[lease.slot] == ENDED


def start_anew(lease: Lease, t: Timing, since: float, now: float) -> None:
    """Its turn has come, and its timeout counts from `since`."""
    lease.received = since
    t.start_by = now + min(_MAX_WAIT, t.timeout / 10)


def next_step(lease: Lease, t: Timing, state: int, now: float, kill_after: float) -> Step | None:
    """state is that on the child's scoreboard."""
    if state == ENDED:
        return None
    if state == WAITING:
        if not (lease.stop or now >= t.start_by):
            return None
        # A child may start it at any moment, so it is given back only a step after the child was told to skip it.
        return "release" if lease.skip or lease.process is None else "skip"
    if lease.stop:
        if lease.task.key and lease.stop in ("timeout", "lease_lost"):
            kill_after = min(kill_after, _KEY_GRACE)
        return "kill" if now >= lease.stopped_at + kill_after else None
    if now >= lease.received + t.timeout:
        return "timeout"
    return "lease_lost" if now >= t.expires else None


def is_blocked(lease: Lease, process: Process, now: float) -> bool:
    """Report whether a timeout may be the fault of a neighbour that holds the GIL or the event loop."""
    if lease.stop != "timeout" or now < lease.stopped_at + _FROZEN_AFTER or process.scoreboard.cancel_seen[lease.slot]:
        return False
    running = process.running()
    return lease in running and len(running) > 1


def settled(lease: Lease, outcome: Outcome, at_most_once: bool) -> Outcome:
    """Return what the server is told, after the handler has ended with this outcome."""
    if lease.stop == "timeout" and lease.timing:
        stack = outcome.error.stack if outcome.error else ""
        late = ", although the handler went on to return normally" if outcome.verdict == "completed" else ""
        error = _wire.ErrorParts("Timeout", f"took longer than its timeout of {lease.timing.timeout:g}s{late}", stack)
        if outcome.error and _texts.is_encoded(outcome.error):
            error.details = outcome.error.details  # They have the stack.
        return Outcome(outcome.slot, "failed", error=error)
    if outcome.verdict == "stopped" and at_most_once:
        why = lease.stop or "its process has ended"
        return Outcome(
            outcome.slot,
            "dead",
            error=_wire.ErrorParts("Interrupted", f"{why}, and at_most_once forbids another start"),
        )
    if outcome.verdict == "stopped":
        return Outcome(outcome.slot, "released")
    return outcome
