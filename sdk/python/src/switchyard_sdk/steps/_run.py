"""One run of a handler. It tells the scheduler what happens in any thread, and carries out its decisions."""

import contextlib
import math
import threading
import time
from collections.abc import Sequence
from functools import partial
from typing import Any
lazy import asyncio

from .. import _features, _threads, _wire
from .._running import step_timed_out
from ..errors import Cancelled, NotRetryable, StepFailed, Suspended
from ..job import Job
from . import _wakeups
from ._branches import Branches
from ._fast_path import FastPath
from ._journal import NEXT_MESSAGE, RECEIVE, RUN, Journal, misuse
from ._names import Names
from ._outbox import Request
from ._pace import Pace
from ._reactions import Reactions
from ._requests import Answers, Server, StepHost
from ._scheduler import Scheduler
from ._step import Call, Step, Turn, nesting
from ._timers import Timer

_MAX_RIVALS = 100


class Run:
    """`_lock` guards the scheduler's changes. It is never held during a request, an await or a step's function."""

    def __init__(self, job: Job, host: StepHost) -> None:
        self.job = job
        self.journal = Journal(job._task.journal or _wire.Journal())
        self.names = Names(job.id, self.journal)
        self._server = Server(job, host)
        self._branches = Branches(job)
        task = job._app.tasks.get(job.kind)
        timeout = _wire.seconds(job._task.timeout or (task.fields.get("timeout") if task else None)) or math.inf
        pace = Pace(self._branches, self._warn_locked, self._server.warn, job._started + timeout)
        self._scheduler = Scheduler(self.journal, self._server, pace, _wake)
        self._at_most_once = bool(task and task.at_most_once)
        self._lock = threading.Lock()
        self._fast_path = FastPath(self._lock, self._scheduler, self._branches, self._server)
        self._reactions = Reactions()
        self._loading = False
        self._settling: object = None
        """The event loop on which a decision is due."""
        self._alarm_at = math.inf
        self._concluding: _threads.Waiter[None] | None = None
        self._branches.timeouts.timers.on_due = self._timer_due
        if not (self.journal.next_page or self._at_most_once) and self._server.knows_features():
            self._begin_loading()

    @property
    def ending(self) -> BaseException | None:
        return self._scheduler.ending

    def prepare(self) -> None:
        """Read what a replay needs."""
        self._server.read_features()
        if self.journal.next_page:
            self.journal.extend(self._server.read(self.journal.next_page).steps)
            self.journal.next_page = ""

    def warn(self, text: str) -> None:
        """Log a warning, and put it on the task before another step's function starts or the run ends."""
        with self._lock:
            self._warn_locked(text)
        self._decide()

    def _warn_locked(self, text: str) -> None:
        self._server.warn(text)
        self._scheduler.warn(text)

    def end(self, error: BaseException) -> BaseException:
        with self._lock:
            self._fast_path.hand_over()
            return self._scheduler.end(error)

    def give_way(self, error: Suspended) -> None:
        """End the run from outside of a call, and wake the calls that wait."""
        self.end(error)
        self._decide()

    async def first(self, steps: Sequence[Step[Any]], blocking: bool) -> tuple[str, Any]:
        """Return the name and the value of the step that ends first."""
        if (timed_out := step_timed_out.get()) and timed_out.is_set():
            raise Cancelled("timeout")
        if self.job._limit_reached:  # The handler may have caught it before its first step.
            self.end(self.job._limit_reached)
        try:
            for step in steps:
                self.names.resolve(step)
        except NotRetryable as error:
            raise self.end(error) from None
        step = steps[0]
        call = self._fast_path.begin(step, blocking) if step.type == RUN and not step.own_attempts else None
        if call and call.task and not self._branches.is_handler(call):  # It may have siblings that are not known yet.
            with self._lock:
                self._react_until_idle(call.task)
        if not call:
            call = Call(steps, blocking, time.monotonic())
            if self.ending is not None and self._branches.is_late(call.task):
                await self._resume(f'step "{call.name}" was called', blocking)
            self._enter(call)
        elif entry := await self._fast_path.finish(call, step):
            return step.called, step.value(entry, self.journal)
        cancelled = False
        try:
            return await self._follow(call)
        except BaseException as error:
            cancelled = self._branches.is_cancellation(call, error)
            raise
        finally:
            self._leave(call, cancelled)

    def before_continuing(self) -> None:
        """Warn of a step that was left out, while the journal still has it."""
        with self._lock:
            has_branches = self._scheduler.has_calls or self._branches.any_open()
        if not has_branches:
            self._warn_of_left_out()

    def _warn_of_left_out(self) -> bool:
        name = self.journal.first_left_out()
        if name:
            self.warn(
                f'step "{name}": an earlier run has completed it, but this one has finished without it; '
                "if it undid earlier work, check the task"
            )
        return bool(name)

    async def conclude(self, error: BaseException | None, blocking: bool) -> None:
        """Let the running steps finish after the handler has, and raise what overrules its outcome."""
        with self._lock:
            self._fast_path.hand_over()
            self._scheduler.close(returned=error is None and not self.job._host.stop_reason(self.job))
            has_branches = self._scheduler.has_calls or self._branches.any_open()
        if error is None and self._branches.handler_is_late():
            await self._resume("the handler has returned", blocking)
        try:
            if self.job._host.stop_reason(self.job):
                self._interrupt(blocking)
            await self._until_quiet(blocking)
            if self._scheduler.completing and not has_branches and self._warn_of_left_out():
                await self._until_quiet(blocking)
        except BaseException:
            if not blocking:
                self._interrupt(blocking)
                await self._until_quiet(blocking)
            raise
        finally:
            self._server.detached = True
            self._branches.timeouts.timers.on_due = Timer.expire
        if self.ending is not None and self.ending is not error:
            raise self.ending

    def _enter(self, call: Call) -> None:
        scheduler = self._scheduler
        with self._lock:
            self._fast_path.hand_over()
            if error := nesting(self.job, call.name):
                raise scheduler.end(error)
            if scheduler.closed:
                raise misuse(call.name, "its handler has ended") if self.ending is None else self.ending
            if self._at_most_once:
                raise scheduler.end(misuse(call.name, "a task with at_most_once cannot have steps"))
            if self._branches.would_block(call):
                if self.ending is not None:
                    raise self.ending
                problem = "it would block other steps; in a coroutine, use the _async methods"
                raise scheduler.end(misuse(call.name, problem))
            if not self._loading:
                self._begin_loading()
            self._branches.enter(call)
            if oldest := scheduler.oldest_call:
                call.direct = self._reactions.is_direct(call, oldest, self._branches.threads.in_use)
            elif call.task and not (self._branches.is_handler(call) and self._branches.is_alone(call)):
                self._react_until_idle(call.task)
            scheduler.enter(call)

    def _note_outcome(self, task: asyncio.Task[Any] | None) -> None:
        self._reactions.outcome_at = time.monotonic()
        if task:
            self._react_until_idle(task)

    def _react_until_idle(self, task: asyncio.Task[Any]) -> None:
        loop = task.get_loop()
        if loop not in self._reactions.loops:
            self._reactions.loops.add(loop)
            _wakeups.when_settled(loop, self.job, partial(self._reactions.loops.discard, loop))

    def _begin_loading(self) -> None:
        self._loading = True
        if self._server.knows_features():
            self._scheduler.load()
        else:
            self._server.in_background(self._load)

    def _load(self) -> None:
        try:
            self._server.read_features()
        except BaseException as error:
            with self._lock:
                self._scheduler.end(error)
        with self._lock:
            self._scheduler.load()
        self._decide()

    async def _follow(self, call: Call) -> tuple[str, Any]:
        while not isinstance(turn := await self._turn(call), BaseException):
            try:
                if not isinstance(turn, list):
                    return turn.called, turn.outcome(self.journal)
                await self._perform(call, turn)
            except StepFailed:
                with self._lock:
                    self._scheduler.raised_failure()
                raise
            except (Exception, Suspended) as error:
                with self._lock:
                    self._scheduler.broke(call, error)
        raise self._branches.dismiss(call, turn, self.ending is None)

    async def _perform(self, call: Call, steps: list[Step[Any]]) -> None:
        if isinstance(call.performed, BaseException):
            raise call.performed
        records = []
        for step in steps:
            record = call.performed or await step.perform(call.blocking)
            record.name = step.name
            record.type = step.type
            record.former_name = step.former_name
            records.append(record)
        with self._lock:
            for record in records:
                if record.type in (RECEIVE, NEXT_MESSAGE) and self._server.has(_features.WAIT_ADDRESSES):
                    record.rivals = self._rivals(call, record.name) or None
            self._scheduler.performed(call, records)

    def _rivals(self, call: Call, name: str) -> list[str]:
        """Return the steps whose end is sure to end a wait. Another task could put off a timeout."""
        timeouts = self._scheduler.expiries.around(call) if self._branches.is_alone(call) else []
        return [*(step.name for step in call.steps if step.name != name), *timeouts][:_MAX_RIVALS]

    async def _turn(self, call: Call) -> Turn:
        others = self.journal.waiting or self._branches.threads.in_use or self._branches.timeouts.pending
        if (call.turn is None or others) and not self._is_decision_due(call):
            self._decide(call)
        while True:
            with self._lock:
                if (turn := call.turn) is not None:
                    call.turn = None
                    return turn
                waiter = call.waiter = _waiter(call.blocking)
            if isinstance(waiter, _threads.Blocked):
                waiter.wait()
            else:
                await waiter

    def _leave(self, call: Call, cancelled: bool) -> None:
        with self._lock:
            self._branches.leave(call)
            self._scheduler.leave(call, cancelled, time.monotonic())
            others = self._scheduler.has_calls or self._scheduler.closed
            if others and not cancelled:
                self._note_outcome(call.task)
        if self._is_decision_due(call):
            return
        if others:
            self._decide()
        elif call.task and (self._scheduler.due or self._scheduler.expiries.open):
            self._decide_when_settled(call.task.get_loop())

    def _is_decision_due(self, call: Call) -> bool:
        """Report whether one follows when the call's loop has settled, and nothing can be sent before."""
        return call.task is not None and self._settling is call.task.get_loop() and not self._scheduler.can_send

    def _decide(self, caller: Call | None = None, settled: bool = False) -> None:
        """Let the scheduler act on what has happened. `caller` is about to wait in this thread."""
        scheduler = self._scheduler
        with self._lock:
            now = time.monotonic()
            loop = None if settled else self._branches.unsettled_loop(caller)
            if loop is None:
                self._settling = None
                self._advance(now)
            elif loop is not self._settling:
                self._settling = loop
                self._decide_when_settled(loop)
            request = scheduler.request(loop is None, now)
            if loop is None and scheduler.pace.wake_at < self._alarm_at:
                self._alarm_at = scheduler.pace.wake_at
                _wakeups.call_at(self._alarm_at, partial(self._fire, self._alarm_at))
            if self._concluding and self._is_quiet():
                _threads.resolve([(self._concluding, None)])
                self._concluding = None
        if request and request.records:
            here = caller is not None and caller.blocking and caller.turn is None
            self._server.record(request.records, partial(self._answered, request), here)
        elif request:
            self._server.in_background(partial(self._read, request))

    def _decide_when_settled(self, loop: asyncio.AbstractEventLoop) -> None:
        _wakeups.when_settled(loop, self.job, partial(self._decide, settled=True))

    def _advance(self, now: float) -> None:
        scheduler = self._scheduler
        if scheduler.expiring and scheduler.expiring.owner.get_loop().is_running():
            return
        scheduler.expiring = None
        if self._branches.timeouts.pending:
            for timer, call in self._branches.timeouts.match():
                scheduler.expiries.add(timer, call)
        scheduler.advance(now)
        self._begin_expiry()

    def _timer_due(self, timer: Timer) -> None:
        with self._lock:
            if not (self._scheduler.has_calls or self._scheduler.expiries.open):
                timer.expire()
                return
            self._scheduler.due[timer] = None
        self._decide_when_settled(timer.owner.get_loop())

    def _begin_expiry(self) -> None:
        if timer := self._scheduler.expiring:
            timer.expire_soon(partial(self._expired, timer))

    def _expired(self, timer: Timer) -> None:
        with self._lock:
            self._scheduler.expiring = None
            if self._scheduler.expiry_is_kept:
                self._note_outcome(timer.owner)
        self._decide_when_settled(timer.owner.get_loop())

    def _fire(self, at: float) -> None:
        with self._lock:
            if at != self._alarm_at:
                return
            self._alarm_at = math.inf
        self._decide()

    def _answered(self, request: Request, answers: Answers) -> None:
        with self._lock:
            self._scheduler.answered(request, answers)
        self._decide()

    def _read(self, request: Request) -> None:
        read: _wire.Journal | BaseException
        try:
            read = self._server.read(after=request.read_after)
        except BaseException as error:
            read = error
        with self._lock:
            self._scheduler.read(request, read)
        self._decide()

    async def _resume(self, event: str, blocking: bool) -> None:
        if self.journal.linger and not self._server.has_recorded_step:
            self._server.warn(f"{event} after the task was suspended, again; put slow work into a step")
            return
        resume = partial(self._server.resume, 2 * (time.monotonic() - self.job._started) + 1)
        if blocking:
            resume()
        else:
            await _threads.call(resume)

    def _interrupt(self, blocking: bool) -> None:
        if blocking:
            return
        self._server.detached = True
        for call in self._scheduler.performing.copy():
            if call.task:
                call.task.get_loop().call_soon_threadsafe(call.task.cancel)

    def _is_quiet(self) -> bool:
        if self._server.detached:
            return not self._scheduler.performing
        return self._scheduler.quiet and not self._scheduler.has_calls

    async def _until_quiet(self, blocking: bool) -> None:
        with self._lock:
            if self._is_quiet() and not self._scheduler.has_calls:
                return
            waiter = self._concluding = _waiter(blocking)
        self._decide()
        if isinstance(waiter, _threads.Blocked):
            waiter.wait()
        else:
            await waiter


def _waiter(blocking: bool) -> _threads.Waiter[None]:
    return _threads.Blocked() if blocking else _threads.future()


def _wake(call: Call) -> None:
    waiter = call.waiter
    call.waiter = None
    if waiter is None:
        return
    if isinstance(waiter, _threads.Blocked) or call.thread is not threading.current_thread():
        _threads.resolve([(waiter, None)])
    elif not waiter.done():
        with contextlib.suppress(RuntimeError):  # Its loop is closed.
            waiter.set_result(None)
