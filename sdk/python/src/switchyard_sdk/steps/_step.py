"""A step, and the handler's call that waits for it."""

from __future__ import annotations

import abc
import threading
from collections.abc import Callable, Collection, Coroutine, Sequence
from typing import TYPE_CHECKING, Any
lazy import asyncio

from .. import _threads, _wire
from .._running import inside
from ..errors import StepFailed
from ._journal import FAILED, Journal, misuse

if TYPE_CHECKING:
    from ..job import Job


type Turn = list[Step[Any]] | Step[Any] | BaseException
"""What a call does next: perform these steps, return the outcome of that one, or raise."""


class Step[R](abc.ABC):
    type: str
    feature = "steps"
    own_attempts = False
    attempt = 0
    """The number of its own attempt."""
    running = False
    """Its function is running."""
    cause: Exception | None = None
    """What its function has raised."""
    misuse: Exception | None = None
    """Its function has called a step, so its outcome does not count."""
    limit_reached: BaseException | None = None
    """Its function was refused a cost, so its outcome does not count either."""
    unrecorded = False
    """Its function has returned a value that cannot be encoded."""

    def __init__(self, job: Job, name: str) -> None:
        self.job = job
        self.called = name
        """The handler's name for it. `Names.resolve` sets the other two."""
        self.name = name
        self.identity = name

    @property
    def former_name(self) -> str:
        return "" if self.identity == self.name else self.identity

    def signals(self) -> Collection[str]:
        """Return those for which it waits."""
        return ()

    @abc.abstractmethod
    async def perform(self, blocking: bool) -> _wire.Record:
        """Run the function, if there is one, and return what to record."""

    @abc.abstractmethod
    def value(self, entry: _wire.Step, journal: Journal) -> R: ...

    def failure(self, entry: _wire.Step) -> StepFailed:
        return self.as_called(StepFailed(self.job._app, entry))

    def as_called(self, failure: StepFailed) -> StepFailed:
        """The handler knows a renamed step only by its own name."""
        failure.step = self.called
        return failure

    def outcome(self, journal: Journal) -> R:
        entry = journal.entries[self.name]
        if entry.state == FAILED:
            raise self.failure(entry) from self.cause
        return self.value(entry, journal)

    def checked[T](self, rule: Callable[[Any], T], value: object) -> T:
        try:
            return rule(value)
        except (TypeError, ValueError, OverflowError) as error:
            raise misuse(self.name, error) from None


class Call:
    """It waits for the first of its steps. Only that of `Steps.first` has several."""

    task: asyncio.Task[Any] | None = None
    after_failure = False
    direct = True
    """It has begun alone, or as a reaction to something that a replay repeats."""
    performed: _wire.Record | BaseException | None = None
    """What came of its function before the scheduler took it over."""
    turn: Turn | None = None
    waiter: _threads.Waiter[None] | None = None

    def __init__(self, steps: Sequence[Step[Any]], blocking: bool, now: float) -> None:
        self.steps = steps
        self.blocking = blocking
        self.started = now
        self.thread = threading.current_thread()
        if not blocking:
            self.task = asyncio.current_task()

    @property
    def name(self) -> str:
        return self.steps[0].name

    @property
    def identity(self) -> str:
        """The SDK's own entries are named after it, so that they outlast a renaming."""
        return self.steps[0].identity


def block[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never yields. Functions and coroutines share the code of steps in this way."""
    try:
        work.send(None)
    except StopIteration as done:
        value: T = done.value
        return value
    raise AssertionError("a blocking step has yielded")


def nesting(job: Job, name: str) -> Exception | None:
    """Return the error for a call inside the function of a step."""
    outer = inside.get()
    if not (outer and outer.running and outer.job is job):
        return None
    outer.misuse = misuse(name, f'it is called inside the step "{outer.name}", but steps cannot nest')
    return outer.misuse
