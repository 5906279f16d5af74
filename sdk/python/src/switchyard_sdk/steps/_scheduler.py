"""Decides which call of a handler goes on next, and when its run ends. It does no I/O and reads no clock."""

import math
from collections.abc import Callable, Iterable
from typing import Any, Protocol

from .. import _features, _wire
from ..errors import Cancelled, NotRetryable, Snooze, Suspended, ValueUnavailable, _LimitReached
from . import _journal as j
from ._expiries import Expiries, Timeout
from ._markers import Markers
from ._order import Order
from ._outbox import Outbox, Request
from ._pace import Pace
from ._step import Call, Step, Turn
from ._timers import Timer

_MAX_RECORDS = 1000
_MAX_WARNINGS = 10
_READ_SECONDS = 1


class Worker(Protocol):
    parallel: bool
    """The server has version 2 of journals."""

    def has(self, feature: str) -> bool: ...
    def require(self, feature: str) -> None: ...
    def stopping(self) -> bool: ...
    def raise_if_cancelled(self) -> None: ...


class Scheduler:
    """It keeps these invariants:

    - The handler gets an outcome only when the server has stored it, and all outcomes of a lower order are known.
    - No function starts while the outbox has a barrier, such as the abandonment of another step.
    - `ending` is never cleared, and only one of a higher rank replaces it. No step starts once it is set.
    - Open calls raise `ending` only when no function runs and no record is unanswered.
    """

    def __init__(self, journal: j.Journal, worker: Worker, pace: Pace, wake: Callable[[Call], None]) -> None:
        self.ending: BaseException | None = None
        self.loaded = False
        self.closed = False
        """The handler has returned or raised."""
        self.performing: set[Call] = set()
        self.pace = pace
        self._journal = journal
        self._worker = worker
        self._wake = wake
        self._order = Order(journal.first_order)
        self.expiries = Expiries(journal, self._order)
        self.due: dict[Timer, None] = {}
        """The timers whose time is up."""
        self.expiring: Timer | None = None
        """The one that the run has to expire before the next decision."""
        self.expiry_is_kept = False
        """The journal has that expiry, or will have it."""
        self._markers = Markers(journal)
        self._outbox = Outbox()
        self._calls: dict[Call, None] = {}
        """Those that have not been given their outcome."""
        self._early: list[Call] = []
        """Those that wait for the features, or for their event loop to settle."""
        self._cancelled_early: list[Call] = []
        self._behind_barriers: list[Call] = []
        """Those whose function starts after the outbox's barriers."""
        self._returning: Call | None = None
        self._open: dict[str, tuple[Call, Step[Any]]] = {}
        self._continuation: _wire.Record | None = None
        self._returned = False
        self._recorded = False
        self._failed = False
        self._failure_is_new = False
        self._read_at = math.inf
        self._warnings: set[str] = set()

    @property
    def quiet(self) -> bool:
        return not self.performing and self._outbox.empty

    @property
    def can_send(self) -> bool:
        return bool(self._outbox.queued) and not self._outbox.sending

    @property
    def has_calls(self) -> bool:
        return bool(self._calls)

    @property
    def oldest_call(self) -> Call | None:
        return next(iter(self._calls), None)

    @property
    def completing(self) -> bool:
        return self._returned and self.ending is None

    # What the handler does

    def enter(self, call: Call) -> None:
        call.after_failure = self._failed
        self._calls[call] = None
        self.pace.progressed()
        # The handler may just have cancelled another call, which shows only once its event loop has settled.
        if self.loaded and not self._early and (call.blocking or len(self._calls) == 1):
            self._admit(call)
        else:
            self._early.append(call)

    def performed(self, call: Call, records: list[_wire.Record]) -> None:
        self.performing.discard(call)
        for record in records:
            if record.type != j.CONTINUE:
                record.after_failure = call.after_failure
                self._outbox.add(record)
            elif self.ending is None:
                record.name = ""
                self._continuation = record
                self.end(Suspended(call.name))

    def broke(self, call: Call, error: BaseException) -> None:
        """End the run. The call raises the error with all others."""
        self.performing.discard(call)
        self._calls[call] = None
        if call.steps[0].unrecorded:
            self._note_unrecorded(call.name)
        self.end(error)

    def warn(self, text: str) -> None:
        """Put a warning on the task, unless that would take back a suspension."""
        if text in self._warnings or len(self._warnings) >= _MAX_WARNINGS or isinstance(self.ending, Suspended):
            return
        if self._worker.has(_features.RUN_WARNINGS):
            self._warnings.add(text)
            self._outbox.add(_wire.Record(warnings=[text]))

    def raised_failure(self) -> None:
        self._failed = self._failure_is_new = True

    def leave(self, call: Call, cancelled: bool, now: float) -> None:
        self.performing.discard(call)
        self._calls.pop(call, None)
        self.pace.progressed()
        if self._returning is call:
            self._returning = None
        if cancelled and self._early:
            self._cancelled_early.append(call)
        for step in call.steps:
            if isinstance(step.name, str) and self._open.get(step.name) == (call, step):
                self._close(step, cancelled and (self.ending is None or self._continuation is not None), now)
        self._confirm_if_completing()

    def close(self, returned: bool) -> None:
        self.closed = True
        self._returned = returned
        self._confirm_if_completing()

    def _confirm_if_completing(self) -> None:
        if self.completing and self._outbox.abandoned:
            self._confirm()

    def _confirm(self) -> None:
        """The handler goes on, so record what it has cancelled and which timeouts have expired."""
        if self._worker.parallel:
            self._outbox.abandoned += self.expiries.take_records()
        self._outbox.confirm_abandoned()

    def end(self, error: BaseException) -> BaseException:
        if self.ending is None or _rank(error) > _rank(self.ending):
            self.ending = error
        return self.ending

    # A step that takes the fast path

    def begin_fast(self, call: Call) -> bool:
        journal = self._journal
        if not (self.loaded and self._worker.parallel) or self.closed or self.ending is not None:
            return False
        if self._calls or self._returning or self._early or journal.waiting or self._failure_is_new:
            return False
        if self._outbox.abandoned or not self._outbox.empty or (self._recorded and self._worker.stopping()):
            return False
        if self.expiries.has_unrecorded or self._markers.uncalled:
            return False
        call.after_failure = self._failed
        return not self._is_cancelled() and journal.use_if_new(call.name)

    def finish_fast(self, order: int) -> bool:
        if order != self._order.known + 1:
            return False
        self._order.known = order
        self.expiries.delivered(order)
        self._recorded = True
        return True

    def take_over(self, call: Call) -> None:
        self._calls[call] = None
        self._open[call.name] = call, call.steps[0]
        self._give(call, list(call.steps))

    # What the server says

    def load(self) -> None:
        self.loaded = True
        self.expiries.load()
        self._markers.load()
        self._learn(self._journal.entries.values())

    def read(self, request: Request, read: _wire.Journal | BaseException) -> None:
        self._outbox.answered(request)
        self._read_at = math.inf
        if isinstance(read, BaseException):
            self.end(read)
        else:
            self._learn(self._journal.extend(read.steps))
            self._order.learned_all(read.order or 0)

    def answered(self, request: Request, answers: Iterable[_wire.Item | BaseException]) -> None:
        self._outbox.answered(request)
        for record, answer in zip(request.records, answers, strict=True):
            if record.unrecorded or (record.warnings and isinstance(answer, BaseException)):
                continue
            if isinstance(answer, BaseException):
                if record.value and _loses_value(answer):
                    self._note_unrecorded(record.name)
                self.end(answer)
                continue
            self._order.exists(answer.order)
            if record.name:
                self._stored(record, answer.step or self._journal.completed(record, answer.order))

    def _stored(self, record: _wire.Record, entry: _wire.Step) -> None:
        self._recorded |= not record.abandoned
        lacks_children = entry.type == j.GATHER and entry.state == j.COMPLETED and bool(record.children)
        if not self._worker.parallel and (entry.state == j.WAITING or lacks_children):
            self.end(Suspended(entry.name))
        elif lacks_children:
            return  # Its order leaves a gap, and the read that fills it has them.
        elif entry.state != j.RETRYING or record.max_attempts:
            self._learn(self._journal.extend([entry]))
        elif entry.name in self._open:
            cause = self._open[entry.name][1].cause
            self.end(Suspended(entry.name) if cause is None else cause)

    def _learn(self, entries: Iterable[_wire.Step]) -> None:
        for entry in entries:
            self._order.learned(entry.order)
            if not j.has_outcome(entry):
                continue
            if entry.name in self._open:
                self._order.add_called(entry.name, entry.order)
            elif entry.name in self.expiries.open:
                self.expiries.learned(entry)
            elif entry.name not in self._journal.used:
                self._order.add_uncalled(entry.name, entry.order)

    def _note_unrecorded(self, name: str) -> None:
        if self._worker.parallel:
            self._outbox.add(_wire.Record(name=name, unrecorded=True))

    # Starting and closing steps

    def _admit_early(self, now: float) -> None:
        cancelled = set(self._cancelled_early)
        for call in self._early:
            self._admit(call, start=call in self._calls)
            if call not in self._calls:
                self.leave(call, call in cancelled, now)
        self._early.clear()
        self._cancelled_early.clear()

    def _admit(self, call: Call, start: bool = True) -> None:
        if self.ending is not None:
            return
        try:
            new = [step for step in call.steps if self._open_step(call, step)]
        except Exception as error:
            self.end(error)
            return
        if new and start:
            self._start(call, new)

    def _open_step(self, call: Call, step: Step[Any]) -> bool:
        """Report whether it has to be performed now."""
        self._worker.require(step.feature)
        if step.type == j.CONTINUE:
            return True
        if step.former_name and not self._worker.has(_features.RENAMED_STEPS):
            step.name = step.identity
        entry = self._journal.use(step.name, step.type, step.identity)
        self._markers.called(step.identity)
        self._open[step.name] = call, step
        if step.type == j.FINISH:
            self._stop_reading(call.started, replays=entry is not None)
        if entry and j.has_outcome(entry):
            self._order.add_called(step.name, entry.order)
            return False
        return not (entry and entry.state == j.WAITING and self._worker.parallel)

    def _stop_reading(self, now: float, replays: bool) -> None:
        """Abandon the open waits for messages, so that what they have consumed counts as unread."""
        for _, step in list(self._open.values()):
            if step.type == j.NEXT_MESSAGE and (not replays or self._journal.is_abandoned(step.name)):
                self._close(step, True, now)

    def _start(self, call: Call, steps: list[Step[Any]]) -> None:
        if self._is_cancelled():
            return
        self._journal.go_on()
        self._confirm()
        if not call.direct:
            self._mark_if_late(call)
        if self._recorded and self._worker.stopping():
            self._outbox.take_back_suspension(self._order.known)
            self.end(Suspended(call.name))
            return
        if steps[0].type == j.RUN:
            self._prepare_function(call, steps[0])
        if steps[0].type == j.RUN and self._outbox.barriers:
            self._behind_barriers.append(call)
        else:
            self._give(call, steps)

    def _mark_if_late(self, call: Call) -> None:
        is_new = not any(step.name in self._journal.entries for step in call.steps)
        if not (is_new and self._worker.parallel) or call.steps[0].type == j.CONTINUE:
            return
        others = (other for other, _ in reversed(self._open.values()) if other is not call and other in self._calls)
        if not (youngest := next(others, None)):
            return
        if record := self._markers.mark(call.identity, self.expiries.position, max(call.started - youngest.started, 0)):
            self._outbox.add(record)

    def _prepare_function(self, call: Call, step: Step[Any]) -> None:
        if step.own_attempts:
            entry = self._journal.entries.get(step.name)
            step.attempt = entry.failures + 1 if entry else 1
        if self._failure_is_new and call.after_failure and self._worker.parallel:
            self._failure_is_new = False
            self._outbox.add(_wire.Record(after_failure=True))
        self._outbox.take_back_suspension(self._order.known)

    def _close(self, step: Step[Any], abandon: bool, now: float) -> None:
        call, _ = self._open.pop(step.name)
        self._order.remove(step.name)
        self._journal.close(step.name)
        if abandon and not self.closed and self._journal.was_relied_on(step.name):
            self.end(j.misfit(step.name, "this run has cancelled it, but an earlier one has gone on with its outcome"))
        elif abandon and self._worker.parallel and not self._journal.is_abandoned(step.name):
            elapsed = _wire.duration(max(now - call.started, 0))
            record = _wire.Record(name=step.name, type=step.type, abandoned=True, elapsed=elapsed)
            record.former_name = step.former_name
            self._outbox.abandoned.append(record)

    def _give(self, call: Call, turn: Turn) -> None:
        if isinstance(turn, list):
            self.performing.add(call)
        else:
            del self._calls[call]
        call.turn = turn
        self._wake(call)

    def _is_cancelled(self) -> bool:
        try:
            self._worker.raise_if_cancelled()
        except Cancelled as error:
            self.end(error)
            return True
        return False

    # Deciding

    def advance(self, now: float) -> None:
        """Take the next decision. The handler's coroutines must have reacted to all earlier ones."""
        self.pace.wake_at = math.inf
        if self._early and self.loaded:
            self._admit_early(now)
        if self.due and not (self.expiring or self._returning):
            self._expire_due()
        if self.expiring:
            return
        if self.ending is None and self.loaded:
            self._go_on(now)
        if self.ending is not None or (self.closed and self.loaded):
            self._wind_down(now)

    def request(self, settled: bool, now: float) -> Request | None:
        """Return what to send. A wait is sent once the handler has settled, so that it can say whether to suspend."""
        outbox = self._outbox
        if outbox.sending:
            return None
        self._drop_waits_out_of_turn()
        if outbox.queued and not self._worker.parallel:
            return self._request_in_turns()
        if outbox.queued:
            ready = outbox.queued[-1].type == j.RUN or (settled and not self._more_waits_follow())
            return outbox.take(_MAX_RECORDS) if ready else None
        if self.ending is not None or not self._calls or not self._worker.parallel:
            return None
        if self._journal.waiting and not self.closed:
            self._read_at = min(self._read_at, now + _READ_SECONDS)
            self.pace.wake_by(self._read_at)
        else:
            self._read_at = math.inf
        return outbox.read(self._order.known) if self._order.has_gap or now >= self._read_at else None

    def _more_waits_follow(self) -> bool:
        return any(call.steps[0].type in j.WAITS for call in self.performing)

    def _request_in_turns(self) -> Request:
        waits = (i + 1 for i, record in enumerate(self._outbox.queued) if record.type in j.WAITS)
        return self._outbox.take(min(next(waits, _MAX_RECORDS), _MAX_RECORDS))

    def _drop_waits_out_of_turn(self) -> None:
        if self.ending is not None and not self._worker.parallel:
            self._outbox.queued = [record for record in self._outbox.queued if record.type not in j.WAITS]

    def _go_on(self, now: float) -> None:
        if self._behind_barriers and not self._outbox.barriers:
            for call in filter(self._calls.__contains__, self._behind_barriers):
                self._give(call, list(call.steps))
            self._behind_barriers.clear()
        while self.ending is None and (name := self._order.next()) and self._may_follow(name):
            if not self._offer(name, now):
                self._is_cancelled()
                return
        if self._calls and self.ending is None and self._has_only_waits() and not self._is_cancelled():
            self._suspend_if_idle(now)

    def _may_follow(self, name: str) -> bool:
        """The handler reacts to each outcome before it gets the next, unless it has no way to react."""
        last = self._returning
        if not last:
            return True
        if name not in self._open or not self.pace.share_reaction(last, self._open[name][0]):
            return False
        entries = self._journal.entries
        return entries[last.name].state == entries[name].state == j.COMPLETED

    def _offer(self, name: str, now: float) -> bool:
        """Act on the next outcome, unless that has to wait."""
        if self._markers.uncalled and self._awaits_late_call(name, now):
            return False
        if timeout := self.expiries.open.get(name):
            return self._offer_expiry(timeout, now)
        call, step = self._open[name]
        entry = self._journal.entries[name]
        if call in self.performing:
            return False
        if (
            entry.order
            and not self.closed
            and (self._is_early(call, name, now) or self._stays_abandoned(call, entry, now))
        ):
            return False
        self._order.remove(name)
        if entry.state == j.RETRYING and not self.closed:
            self._start(call, [step])
        elif entry.state in j.FINISHED:
            for other in call.steps:
                if other is not step and other.name in self._open:
                    self._close(other, True, now)
            self._returning = call
            self.expiries.delivered(entry.order)
            self._give(call, step)
        return True

    def _awaits_late_call(self, name: str, now: float) -> bool:
        if self.closed or not (marker := self._markers.holding(self._order.of(name))):
            return False
        if self.pace.awaits_late_call(marker, now):
            return True
        self._markers.give_up()
        return False

    def _offer_expiry(self, timeout: Timeout, now: float) -> bool:
        if self.closed or not timeout.timer.active:
            self.expiries.close(timeout)
            return True
        if not (self._is_early(timeout.call, timeout.name, now) or self.pace.awaits_work_within(timeout.timer, now)):
            self.pace.progressed()
            self._expire(timeout.timer)
        return False

    def _expire_due(self) -> None:
        """Expire a timer whose time is up. What the journal says goes first, however slow the replay is."""
        ordered = self.ending is None and not self.closed and bool(self._calls)
        name = self._order.next()
        held = ordered and name is not None and self._markers.holding(self._order.of(name)) is not None
        if ordered and not held and self._replays_outcome():
            return
        for timer in list(self.due):
            if not timer.active:
                del self.due[timer]
            elif held and self.expiries.keeps(timer):
                continue  # Only a timer that the journal knows nothing of can lead to the late call.
            elif not (ordered and self.expiries.follows_journal(timer)):
                self._expire(timer)
                return

    def _replays_outcome(self) -> bool:
        name = self._order.next()
        if name not in self._open or self._journal.entries[name].state not in j.FINISHED:
            return False
        return self._order.is_ready(self._journal.first_order)

    def _expire(self, timer: Timer) -> None:
        self.due.pop(timer, None)
        self.expiry_is_kept = self.expiries.keeps(timer)
        self.expiries.expire(timer)
        self.expiring = timer

    def _stays_abandoned(self, call: Call, entry: _wire.Step, now: float) -> bool:
        if entry.state != j.ABANDONED or not all(self._journal.is_abandoned(step.name) for step in call.steps):
            return False
        if not self.pace.awaits_cancellation(call, _wire.seconds(entry.elapsed) or 0, now):
            problem = "an earlier run has cancelled it, but this one waits for it"
            self.end(j.misfit(entry.name, f"{problem}; redrive the task from this step, or rename it"))
        return True

    def _is_early(self, call: Call, name: str, now: float) -> bool:
        if self.pace.awaits_reaction(now):
            return True
        if missing := self._order.missing_before(name):
            if self.pace.awaits_missing(call, missing, now):
                return True
            self._order.skip_to(name)
        return False

    def _has_only_waits(self) -> bool:
        outbox = self._outbox
        if (
            self.performing
            or self._returning
            or self._behind_barriers
            or outbox.sending
            or self._order.has_gap
            or self.closed
        ):
            return False
        return self._worker.parallel and all(record.type in j.WAITS or record.abandoned for record in outbox.queued)

    def _suspend_if_idle(self, now: float) -> None:
        if self.pace.awaits_idleness(self.expiries.earliest(), self._journal.linger, now):
            return
        if not (self._open or self._early or self.expiries.any_active()):
            problem = "steps.try_finish has abandoned it, but the handler waits for it; begin another wait instead"
            self.end(j.misfit(next(iter(self._calls)).name, problem))
            return
        self._confirm()
        for record in self.expiries.begin_sleeps(now):
            self._outbox.add(record)
        if self._outbox.suspends_after != self._order.known:
            self._outbox.suspend_after(self._order.known)
            return
        self.pace.suspend(list(self._calls))
        self.end(Suspended(next(iter(self._calls)).name))

    def _wind_down(self, now: float) -> None:
        """Calls raise only when all is quiet: the exception would cancel running steps, and close what they use."""
        self._drop_waits_out_of_turn()
        if self.quiet and self._continuation and type(self.ending) is Suspended:
            self._continue(self._continuation, now)
        if self.quiet and (self.ending is not None or not (self._returning or self._order.has_gap)):
            for call in list(self._calls):
                self._give(call, Suspended(call.name) if self.ending is None else self.ending)

    def _continue(self, record: _wire.Record, now: float) -> None:
        for _, step in list(self._open.values()):
            if step.type in (j.RECEIVE, j.NEXT_MESSAGE):
                self._close(step, True, now)
        self._confirm()
        if self._outbox.empty:
            self._outbox.add(record)
            self._continuation = None


def _rank(ending: BaseException) -> int:
    """A failure goes before a release. A step that waits for the limit has yet to run, so it forbids a continuation."""
    if isinstance(ending, Suspended):
        return int(isinstance(ending, _LimitReached))
    return 2 if isinstance(ending, Snooze) else 3


def _loses_value(error: BaseException) -> bool:
    """Report whether the value of a record was refused, or could not be encoded."""
    return isinstance(error, NotRetryable) or (isinstance(error, ValueUnavailable) and not error._reading)
