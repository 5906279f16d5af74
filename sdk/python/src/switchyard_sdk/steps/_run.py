"""One run of a handler: which steps are under way, and what has ended it.

Functions and coroutines share this code. With `blocking`, a coroutine here blocks instead of yielding.
"""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

from .. import _threads, _wire
from ..errors import Snooze, StepFailed, Suspended
from ._journal import FAILED, FINISHED, Journal, misuse
from ._stores import Server, StepHost, Store

if TYPE_CHECKING:
    import asyncio

    from ..job import Job
    from ..task import Prepared

T = TypeVar("T")

# The step whose function is running.
inside: ContextVar[Call | None] = ContextVar("switchyard.step", default=None)


def block(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never yields."""
    try:
        work.send(None)
    except StopIteration as done:
        value: T = done.value
        return value
    raise AssertionError("a blocking step has yielded")


class Call:
    """One call of a step."""

    __slots__ = ("blocking", "cause", "failures", "misuse", "name", "run", "task", "thread", "type")

    def __init__(self, run: Run, name: str, type: str, blocking: bool) -> None:
        self.run, self.name, self.type, self.blocking = run, name, type, blocking
        self.failures, self.thread = run.failures, threading.get_ident()
        self.cause: Exception | None = None
        """What its function has raised."""
        self.misuse: Exception | None = None
        """Its function has called a step, so its outcome does not count."""
        self.task: asyncio.Task[Any] | None = None
        if not blocking:
            from asyncio import current_task

            self.task = current_task()


class Run:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.journal = Journal(job._task.journal or _wire.Journal())
        self.ending: BaseException | None = None
        self.failures = 0
        self._lock, self._loading = threading.Lock(), threading.Lock()
        self._running: set[Call] = set()
        self._turn: Call | None = None
        self._waiters: list[_threads.Waiter[None]] = []
        self._recorded = self._closed = False
        self._at_most_once = job.kind in job._app.tasks and job._app.tasks[job.kind].at_most_once
        self._store: Store
        if isinstance(job._host, StepHost):
            self._store = Server(job, job._host)
        else:
            from ._local import Local

            self._store = Local(self.journal)

    async def load(self, blocking: bool) -> None:
        if self.journal.next_page:
            self._load() if blocking else await _threads.call(self._load)

    async def step(
        self, call: Call, perform: Callable[[Call], Awaitable[_wire.Step]], value: Callable[[_wire.Step], T]
    ) -> T:
        """Return the value of a step, which is performed unless the journal has it."""
        self._refuse_nesting(call)
        try:
            await self.load(call.blocking)
            entry = self._begin(call) or await perform(call)
            if entry.state not in FINISHED:
                raise Suspended(call.name) if call.cause is None else call.cause
            if entry.state == FAILED:
                raise StepFailed(self.job._app, entry) from call.cause
            return value(entry)
        except StepFailed:
            self.failures += 1
            if (ending := self.ending) is None:
                raise
        except (Exception, Suspended) as error:
            if self._closed and call not in self._running:
                raise
            ending = self._end(error)
        finally:
            self._leave(call)
        # On its way up, the exception would cancel the other steps of a TaskGroup, and close what they use.
        await self._until(lambda: not self._running, call.blocking)
        raise ending

    async def record(
        self, call: Call, record: _wire.Record, children: Sequence[Prepared[Any]] = ()
    ) -> _wire.Step | None:
        record.lease_token, record.name, record.type = self.job._task.lease_token, call.name, call.type
        record.after_failure = call.failures > 0
        entry = await self._store.record(record, children, call.blocking)
        self._recorded = True
        return entry

    async def take_turn(self, call: Call) -> None:
        """Wait until no other wait is being recorded. The turn lasts until the call ends."""

        def taken() -> bool:
            self._turn = self._turn or call
            return self._turn is call

        await self._until(taken, call.blocking)
        if self.ending is not None:
            raise self.ending

    async def conclude(self, error: BaseException | None, blocking: bool) -> None:
        """Let the running steps finish after the handler has, and raise what overrules its outcome."""
        self._closed = True
        if self._running and not blocking and self.job._host.stop_reason(self.job):
            self._cancel()
        try:
            await self._until(lambda: not self._running, blocking)
        except BaseException:
            if not blocking:
                self._cancel()
                await self._until(lambda: not self._running, blocking)
            raise
        if self.ending is not None and self.ending is not error:
            raise self.ending
        if isinstance(error, BaseExceptionGroup) and error.split(StepFailed)[1] is None:
            first: BaseException = error
            while isinstance(first, BaseExceptionGroup):
                first = first.exceptions[0]
            raise first

    def _load(self) -> None:
        with self._loading:
            if isinstance(self._store, Server):
                self.journal.extend(self._store.read(self.journal.next_page))
            self.journal.next_page = ""

    def _refuse_nesting(self, call: Call) -> None:
        if (outer := inside.get()) and outer in self._running:
            outer.misuse = misuse(call.name, f'it is called inside the step "{outer.name}", but steps cannot nest')
            raise self._end(outer.misuse)
        if call.blocking and self._running and any(other.thread == call.thread for other in self._running.copy()):
            raise self._end(misuse(call.name, "it would block other steps; in a coroutine, use the _async methods"))

    def _begin(self, call: Call) -> _wire.Step | None:
        with self._lock:
            if self.ending is not None:
                raise self.ending
            if self._closed:
                raise misuse(call.name, "its handler has ended")
            if self._at_most_once:
                raise misuse(call.name, "a task with at_most_once cannot have steps")
            if entry := self.journal.use(call.name, call.type):
                return entry
            self.job.raise_if_cancelled()
            if self._recorded and self._store.stopping():
                raise Suspended(call.name)
            self._running.add(call)
            return None

    def _end(self, error: BaseException) -> BaseException:
        with self._lock:
            if self.ending is None or _rank(error) > _rank(self.ending):
                self.ending = error
            return self.ending

    def _leave(self, call: Call) -> None:
        with self._lock:
            self._running.discard(call)
            if self._turn is call:
                self._turn = None
            elif self._running or not self._waiters:
                return
            waiters, self._waiters = self._waiters, []
        _threads.resolve((waiter, None) for waiter in waiters)

    def _cancel(self) -> None:
        for call in self._running.copy():
            if call.task:
                call.task.get_loop().call_soon_threadsafe(call.task.cancel)

    async def _until(self, condition: Callable[[], bool], blocking: bool) -> None:
        while True:
            with self._lock:
                if condition():
                    return
                waiter: _threads.Waiter[None] = _threads.Blocked() if blocking else _threads.future()
                self._waiters.append(waiter)
            waiter.wait() if isinstance(waiter, _threads.Blocked) else await waiter


def _rank(ending: BaseException) -> int:
    """A failure goes before a release."""
    return 0 if isinstance(ending, Suspended) else 1 if isinstance(ending, Snooze) else 2
