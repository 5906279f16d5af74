"""The methods of `Job.steps`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, NoReturn, overload

from .. import _features, _rules, options
from ..errors import InvalidArguments, NotRetryable, StepFailed
from ..handle import Handle
from ..job import Job
from ..options import Duration, Retry
from ..task import Prepared
from ._children import Add, Continue, Gather
from ._function import Function, FunctionWithOptions
from ._requests import StepHost
from ._run import Run
from ._step import Step, block
from ._waits import Finish, Message, NextMessage, Receive, ReceiveAny, Sleep, Wait, time_until

if TYPE_CHECKING:
    from .._execution.local_run import LocalRun


Names = Mapping[str, object] | Iterable[str]


class Waits:
    """Describes waits for `Steps.first`. The methods take what those of `Steps` take."""

    def __init__(self, job: Job) -> None:
        self._job = job

    def sleep(self, name: str, duration: Duration) -> Wait[None]:
        return Wait(Sleep(self._job, name, duration))

    def sleep_until(self, name: str, time: datetime) -> Wait[None]:
        return Wait(Sleep(self._job, name, time, time_until))

    def receive(self, name: str, type: object = Any, *, timeout: Duration | None = None) -> Wait[Any]:
        return Wait(Receive(self._job, name, type, timeout))

    def receive_any(
        self, name: str, signals: Names, *, timeout: Duration | None = None
    ) -> Wait[tuple[str, Any] | None]:
        return Wait(ReceiveAny(self._job, name, signals, timeout))

    def next_message(
        self, step: str, names: str | Names, type: object = Any, *, timeout: Duration | None = None
    ) -> Wait[Message | None]:
        if isinstance(names, Iterable) and not isinstance(names, Mapping):
            names = dict.fromkeys([names] if isinstance(names, str) else names, type)
        return Wait(NextMessage(self._job, step, names, timeout))

    def gather(
        self,
        name: str,
        tasks: Iterable[Prepared[Any]],
        *,
        timeout: Duration | None = None,
        return_exceptions: bool = False,
    ) -> Wait[list[Any]]:
        return Wait(Gather(self._job, name, list(tasks), timeout, return_exceptions))


class Functions:
    """Runs functions as steps, with the options of `Steps.using`."""

    def __init__(self, run: Run | LocalRun, fields: dict[str, Any]) -> None:
        self._run = run
        self._fields = fields

    def using(
        self, *, max_attempts: int | None = None, timeout: Duration | None = None, retry: Retry | None = None
    ) -> Functions:
        """Give a step attempts of its own, by default as many as the task has, and each a `timeout`.

        Its retries are waits, so the handler sees only the last failure: a `StepFailed` that is also an instance of
        the class that was raised. With a timeout, a plain function runs in another thread.
        """
        try:
            new = _rules.render({"max_attempts": max_attempts, "timeout": timeout, "retry": retry}, options.TASK_RULES)
        except InvalidArguments as error:
            raise NotRetryable(f"steps.using: {error}", type="InvalidStep") from None
        return Functions(self._run, self._fields | new)

    def run[**P, T](self, name: str, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call a function, and record its value. That passes through JSON, as the return annotation describes it.

        `NotRetryable`, or any exception in the last attempt, becomes `StepFailed`. Other exceptions end the attempt.
        """
        value: T = self._block(self._function(name, fn, args, kwargs))
        return value

    @overload
    async def run_async[**P, T](
        self, name: str, fn: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def run_async[**P, T](self, name: str, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def run_async(self, name: str, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Like `run`. The function is called on the event loop, and its result is awaited if it can be."""
        return (await self._run.first([self._function(name, fn, args, kwargs)], False))[1]

    def _function(self, name: str, fn: Any, args: Any, kwargs: Any) -> Function:
        if self._fields:
            return FunctionWithOptions(self._run.job, name, fn, args, kwargs, self._fields)
        return Function(self._run.job, name, fn, args, kwargs)

    def _block[T](self, step: Step[T]) -> T:
        value: T = block(self._run.first([step], True))[1]
        return value

    async def _await[T](self, step: Step[T]) -> T:
        value: T = (await self._run.first([step], False))[1]
        return value


class Steps(Functions):
    """The durable steps of a task. Each has a name of its own, and returns its recorded value in later runs.

    When only waits are left, they raise `Suspended`, and the handler starts from the top once one of them is over.
    Any thread can call the methods.
    """

    waits: Waits

    def __init__(self, job: Job) -> None:
        run = Run(job, job._host) if isinstance(job._host, StepHost) else job._app._new_local_run(job)
        super().__init__(run, {})
        self.waits = Waits(job)

    def sleep(self, name: str, duration: Duration) -> None:
        """Wait without holding a worker."""
        self._block(self.waits.sleep(name, duration)._step)

    async def sleep_async(self, name: str, duration: Duration) -> None:
        """The asynchronous form of `sleep`."""
        await self._await(self.waits.sleep(name, duration)._step)

    def sleep_until(self, name: str, time: datetime) -> None:
        """Sleep until a time, which needs a zone."""
        self._block(self.waits.sleep_until(name, time)._step)

    async def sleep_until_async(self, name: str, time: datetime) -> None:
        """The asynchronous form of `sleep_until`."""
        await self._await(self.waits.sleep_until(name, time)._step)

    @overload
    def receive[T](self, name: str, type: type[T], *, timeout: Duration | None = None) -> T | None: ...
    @overload
    def receive(self, name: str, type: object = ..., *, timeout: Duration | None = None) -> Any: ...
    def receive(self, name: str, type: object = Any, *, timeout: Duration | None = None) -> Any:
        """Wait for the signal of this name. Return its value, or None after the timeout: by default a year."""
        return self._block(self.waits.receive(name, type, timeout=timeout)._step)

    @overload
    async def receive_async[T](self, name: str, type: type[T], *, timeout: Duration | None = None) -> T | None: ...
    @overload
    async def receive_async(self, name: str, type: object = ..., *, timeout: Duration | None = None) -> Any: ...
    async def receive_async(self, name: str, type: object = Any, *, timeout: Duration | None = None) -> Any:
        """The asynchronous form of `receive`."""
        return await self._await(self.waits.receive(name, type, timeout=timeout)._step)

    def receive_any(
        self, name: str, signals: Mapping[str, object] | Iterable[str], *, timeout: Duration | None = None
    ) -> tuple[str, Any] | None:
        """Wait for the first of several signals. Return its name and value, or None after the timeout.

        `signals` lists their names, or maps these to their types.
        """
        return self._block(self.waits.receive_any(name, signals, timeout=timeout)._step)

    async def receive_any_async(
        self, name: str, signals: Mapping[str, object] | Iterable[str], *, timeout: Duration | None = None
    ) -> tuple[str, Any] | None:
        """The asynchronous form of `receive_any`."""
        return await self._await(self.waits.receive_any(name, signals, timeout=timeout)._step)

    @overload
    def gather[T](
        self,
        name: str,
        tasks: Iterable[Prepared[T]],
        *,
        timeout: Duration | None = None,
        return_exceptions: Literal[False] = False,
    ) -> list[T]: ...
    @overload
    def gather[T](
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
        """Add up to 9,999 tasks exactly once, wait until all have ended, and return their results in order.

        A child that fails, or is cancelled at the timeout, raises `StepFailed`. With `return_exceptions`, that takes
        the place of its result.
        """
        return self._block(Gather(self._run.job, name, list(tasks), timeout, return_exceptions))

    @overload
    async def gather_async[T](
        self,
        name: str,
        tasks: Iterable[Prepared[T]],
        *,
        timeout: Duration | None = None,
        return_exceptions: Literal[False] = False,
    ) -> list[T]: ...
    @overload
    async def gather_async[T](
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
        return await self._await(Gather(self._run.job, name, list(tasks), timeout, return_exceptions))

    def add[T](self, name: str, task: Prepared[T]) -> Handle[T]:
        """Add a task exactly once, without waiting for it. It appears in its queue a moment later."""
        return self._block(Add(self._run.job, name, [task]))

    async def add_async[T](self, name: str, task: Prepared[T]) -> Handle[T]:
        """The asynchronous form of `add`."""
        return await self._await(Add(self._run.job, name, [task]))

    def next_message(
        self, step: str, names: str | Names, type: object = Any, *, timeout: Duration | None = None
    ) -> Message | None:
        """Consume the oldest message with this name, or with one of several. Return None after the timeout.

        `names` can map each name to a type of its own.
        """
        return self._block(self.waits.next_message(step, names, type, timeout=timeout)._step)

    async def next_message_async(
        self, step: str, names: str | Names, type: object = Any, *, timeout: Duration | None = None
    ) -> Message | None:
        """The asynchronous form of `next_message`."""
        return await self._await(self.waits.next_message(step, names, type, timeout=timeout)._step)

    def first(self, *waits: Wait[Any]) -> tuple[str, Any]:
        """Return the name and the value of the wait that ends first. Make the waits with `steps.waits`.

        The others are abandoned: their messages stay unread, and their children are cancelled.
        """
        return block(self._run.first(_steps_of(waits), True))

    async def first_async(self, *waits: Wait[Any]) -> tuple[str, Any]:
        """The asynchronous form of `first`."""
        return await self._run.first(_steps_of(waits), False)

    def try_finish(self, name: str) -> bool:
        """Report whether no message is unread. If so, the task refuses new ones from now on, and should return.

        Otherwise, read them or continue as new. Open waits for messages are abandoned first.
        """
        return self._block(Finish(self._run.job, name))

    async def try_finish_async(self, name: str) -> bool:
        """The asynchronous form of `try_finish`."""
        return await self._await(Finish(self._run.job, name))

    def continue_as_new(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Start the task again with these arguments and an empty journal. It keeps its ID and its unread messages."""
        self._run.before_continuing()
        self._block(Continue(self._run.job, args, kwargs, self._run.names.new_names_of_waits))

    async def continue_as_new_async(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """The asynchronous form of `continue_as_new`."""
        self._run.before_continuing()
        await self._await(Continue(self._run.job, args, kwargs, self._run.names.new_names_of_waits))

    def key(self, name: str) -> str:
        """Return a UUID for a step that stays the same through retries: an idempotency key for other services."""
        return self._run.names.key(name)

    async def key_async(self, name: str) -> str:
        """The asynchronous form of `key`."""
        return self.key(name)

    def address(self, name: str, signal: str | None = None) -> str:
        """Return the URL-safe address of the wait with this name, before or after it begins, for `Handle.answer`.

        No other wait has it, not even one of the same name after `continue_as_new`. For `receive_any`, `signal` says
        which of its signals the address sends.
        """
        try:
            return self._run.names.address(name, signal)
        except NotRetryable as error:
            raise self._run.end(error) from None

    async def address_async(self, name: str, signal: str | None = None) -> str:
        """The asynchronous form of `address`."""
        return self.address(name, signal)

    def renamed(self, name: str, *, was: str) -> None:
        """Declare that earlier code has called a step `was`, so that it keeps its entry, its key and its address.

        Call it before either name is used, also in a coroutine.
        """
        try:
            self._run.names.declare(name, was)
        except NotRetryable as error:
            raise self._run.end(error) from None

    async def renamed_async(self, name: str, *, was: str) -> None:
        """The asynchronous form of `renamed`."""
        self.renamed(name, was=was)


def _steps_of(waits: tuple[Wait[Any], ...]) -> list[Step[Any]]:
    if not waits or not all(isinstance(wait, Wait) for wait in waits):
        got = ", ".join(type(wait).__name__ for wait in waits[:5]) or "nothing"
        raise NotRetryable(f"steps.first takes waits such as steps.waits.sleep(...), got {got}", type="InvalidStep")
    for wait in waits:
        wait._step.feature = _features.PARALLEL_WAITS
    return [wait._step for wait in waits]
