"""The methods of `Job.steps`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from datetime import datetime
from typing import Any, Literal, ParamSpec, TypeVar, overload

from ..errors import StepFailed
from ..handle import Handle
from ..job import Job
from ..options import Duration
from ..task import Prepared
from . import _kinds
from ._run import Run, block

P = ParamSpec("P")
T = TypeVar("T")


class Steps:
    """The durable steps of a task. Each has a name of its own, and returns its recorded value in later runs.

    A wait raises `Suspended`, and the handler starts from the top when it is over. Any thread can call the methods.
    """

    def __init__(self, job: Job) -> None:
        self._run = Run(job)

    def run(self, name: str, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a function, and record its value. That passes through JSON, as the return annotation describes it.

        An ordinary exception ends the attempt. `NotRetryable`, or any in the last attempt, becomes `StepFailed`.
        """
        value: T = block(_kinds.function(self._run, True, name, fn, args, kwargs))
        return value

    @overload
    async def run_async(self, name: str, fn: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    @overload
    async def run_async(self, name: str, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def run_async(self, name: str, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Like `run`. The function is called on the event loop, and its result is awaited if it can be."""
        return await _kinds.function(self._run, False, name, fn, args, kwargs)

    def sleep(self, name: str, duration: Duration) -> None:
        """Wait without holding a worker."""
        block(_kinds.sleep(self._run, True, name, duration))

    async def sleep_async(self, name: str, duration: Duration) -> None:
        """The asynchronous form of `sleep`."""
        await _kinds.sleep(self._run, False, name, duration)

    def sleep_until(self, name: str, time: datetime) -> None:
        """Sleep until a time, which needs a zone."""
        block(_kinds.sleep(self._run, True, name, time, _kinds.time_until))

    async def sleep_until_async(self, name: str, time: datetime) -> None:
        """The asynchronous form of `sleep_until`."""
        await _kinds.sleep(self._run, False, name, time, _kinds.time_until)

    @overload
    def receive(self, name: str, type: type[T], *, timeout: Duration | None = None) -> T | None: ...
    @overload
    def receive(self, name: str, type: object = ..., *, timeout: Duration | None = None) -> Any: ...
    def receive(self, name: str, type: object = Any, *, timeout: Duration | None = None) -> Any:
        """Wait for the signal of this name. Return its value, or None after the timeout: by default a year."""
        signal = block(_kinds.receive(self._run, True, name, {name: type}, timeout))
        return signal[1] if signal else None

    @overload
    async def receive_async(self, name: str, type: type[T], *, timeout: Duration | None = None) -> T | None: ...
    @overload
    async def receive_async(self, name: str, type: object = ..., *, timeout: Duration | None = None) -> Any: ...
    async def receive_async(self, name: str, type: object = Any, *, timeout: Duration | None = None) -> Any:
        """The asynchronous form of `receive`."""
        signal = await _kinds.receive(self._run, False, name, {name: type}, timeout)
        return signal[1] if signal else None

    def receive_any(
        self, name: str, signals: Mapping[str, object] | Iterable[str], *, timeout: Duration | None = None
    ) -> tuple[str, Any] | None:
        """Wait for the first of several signals. Return its name and value, or None after the timeout.

        `signals` lists their names, or maps these to their types.
        """
        return block(_kinds.receive(self._run, True, name, signals, timeout))

    async def receive_any_async(
        self, name: str, signals: Mapping[str, object] | Iterable[str], *, timeout: Duration | None = None
    ) -> tuple[str, Any] | None:
        """The asynchronous form of `receive_any`."""
        return await _kinds.receive(self._run, False, name, signals, timeout)

    @overload
    def gather(
        self,
        name: str,
        tasks: Iterable[Prepared[T]],
        *,
        timeout: Duration | None = None,
        return_exceptions: Literal[False] = False,
    ) -> list[T]: ...
    @overload
    def gather(
        self, name: str, tasks: Iterable[Prepared[T]], *, timeout: Duration | None = None, return_exceptions: bool
    ) -> list[T | StepFailed]: ...
    def gather(
        self,
        name: str,
        tasks: Iterable[Prepared[Any]],
        *,
        timeout: Duration | None = None,
        return_exceptions: bool = False,
    ) -> list[Any]:
        """Add up to 1,000 tasks exactly once, wait until all have ended, and return their results in order.

        A child that fails, or is cancelled at the timeout, raises `StepFailed`. With `return_exceptions`, that takes
        the place of its result.
        """
        return block(_kinds.gather(self._run, True, name, list(tasks), timeout, return_exceptions))

    @overload
    async def gather_async(
        self,
        name: str,
        tasks: Iterable[Prepared[T]],
        *,
        timeout: Duration | None = None,
        return_exceptions: Literal[False] = False,
    ) -> list[T]: ...
    @overload
    async def gather_async(
        self, name: str, tasks: Iterable[Prepared[T]], *, timeout: Duration | None = None, return_exceptions: bool
    ) -> list[T | StepFailed]: ...
    async def gather_async(
        self,
        name: str,
        tasks: Iterable[Prepared[Any]],
        *,
        timeout: Duration | None = None,
        return_exceptions: bool = False,
    ) -> list[Any]:
        """The asynchronous form of `gather`."""
        return await _kinds.gather(self._run, False, name, list(tasks), timeout, return_exceptions)

    def add(self, name: str, task: Prepared[T]) -> Handle[T]:
        """Add a task exactly once, without waiting for it. It appears in its queue a moment later."""
        return block(_kinds.add(self._run, True, name, task))

    async def add_async(self, name: str, task: Prepared[T]) -> Handle[T]:
        """The asynchronous form of `add`."""
        return await _kinds.add(self._run, False, name, task)

    def key(self, name: str) -> str:
        """Return a UUID for a step that stays the same through retries: an idempotency key for other services."""
        block(self._run.load(True))
        return self._run.journal.key(self._run.job.id, name)

    async def key_async(self, name: str) -> str:
        """The asynchronous form of `key`."""
        await self._run.load(False)
        return self.key(name)
