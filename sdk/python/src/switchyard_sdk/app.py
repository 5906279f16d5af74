"""An application: its tasks, schedules and middleware, and its connection to the server."""

from __future__ import annotations

import contextlib
import contextvars
import inspect
import os
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Protocol, Unpack, overload
from uuid import UUID

from . import _dropped_fields, _find, _outbox, _strict, _threads, _unique, _wire, batching, schedules
from ._client import Client
from ._config import Settings
from .batching import BatchItem
from .erasures import Erasures
from .errors import BatchError, InvalidArguments, ServerError
from .handle import Handle, until, waiting
from .job import Job
from .limits import Limits
from .options import BatchDeclaration, Declaration, Duration, Options
from .outcome import AttemptOutcome
from .queues import Queues
from .task import Pool, Prepared, Task

if TYPE_CHECKING:
    from ._execution.local_run import LocalRun
    from .steps import Steps
    from .values._chain import Chain, ValueCodec


MAX_PARENTS = 1000

# Test fixtures find the handlers here, the oldest app first.
apps: weakref.WeakValueDictionary[int, App] = weakref.WeakValueDictionary()


class AsyncTask[**P, R](Task[P, R]):
    """A task whose function is a coroutine function."""

    if TYPE_CHECKING:

        def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Awaitable[R]: ...  # type: ignore[override]


class Decorator(Protocol):
    @overload
    def __call__[**P, R](self, fn: Callable[P, Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...
    @overload
    def __call__[**P, R](self, fn: Callable[P, R], /) -> Task[P, R]: ...


class BatchDecorator(Protocol):
    def __call__[T](self, fn: Callable[[Sequence[BatchItem[T]]], object], /) -> Task[[T], Any]: ...


class Resource[T]:
    """Something that each worker process opens once, such as a database pool. Call it to get the value."""

    def __init__(self, fn: Callable[[], Any]) -> None:
        self._fn = fn
        self._value: list[T] = []
        self.is_async = inspect.isasyncgenfunction(fn)

    @property
    def is_open(self) -> bool:
        """Whether the resource has been opened in this process."""
        return bool(self._value)

    def __call__(self) -> T:
        if not self._value:
            where = "in coroutines of a worker" if self.is_async else "in a worker"
            raise LookupError(f"the resource {self._fn.__name__} is open only {where}")
        return self._value[0]

    def open(self, stack: contextlib.ExitStack) -> None:
        """Opens the resource until `stack` is closed. The worker calls this."""
        self._value = [stack.enter_context(contextlib.contextmanager(self._fn)())]
        stack.callback(self._value.clear)

    async def open_async(self, stack: contextlib.AsyncExitStack) -> None:
        """The asynchronous form of `open`."""
        self._value = [await stack.enter_async_context(contextlib.asynccontextmanager(self._fn)())]
        stack.callback(self._value.clear)


class App:
    """Holds tasks, and connects on first use. It is safe across threads, event loops and forks.

    `name` owns the schedules, so that those which you remove from the code are deleted. Settings that are left out
    come from the environment; see `Settings`. `token` is called for each request instead of using `api_key`.
    `strict` corrects or refuses what otherwise gets only a warning; the default is SWITCHYARD_STRICT.
    `value_codecs` encrypt or offload the values that the server stores; see `switchyard_sdk.values`.
    `encode_logs_and_errors` passes task logs, and all of an error but its type, through them too.
    `dropped_fields` is for stored fields that their type no longer reads: "warn", "fail" or "ignore".
    """

    def __init__(
        self,
        name: str = "",
        *,
        address: str | Sequence[str] | None = None,
        namespace: str | None = None,
        api_key: str | None = None,
        api_key_file: str | os.PathLike[str] | None = None,
        token: Callable[[], str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        client_cert: str | os.PathLike[str] | None = None,
        client_key: str | os.PathLike[str] | None = None,
        request_timeout: float = 10,
        follow_hints: bool = True,
        strict: bool | None = None,
        value_codecs: Sequence[ValueCodec] = (),
        encode_logs_and_errors: bool = False,
        dropped_fields: _dropped_fields.Policy = "warn",
    ) -> None:
        if ":" in name:
            raise InvalidArguments("the first argument of App is its name; pass the server as address=...")
        self.name = name
        self.strict = _strict.by_default() if strict is None else bool(strict)
        self.dropped_fields = _dropped_fields.checked(dropped_fields)
        self.settings = Settings(
            address=address if isinstance(address, str) else ",".join(address or ()),
            namespace=namespace or "",
            api_key=(api_key or "").strip(),
            api_key_file=os.fspath(api_key_file or ""),
            ca=os.fspath(ca or ""),
            client_cert=os.fspath(client_cert or ""),
            client_key=os.fspath(client_key or ""),
            request_timeout=float(request_timeout),
            follow_hints=bool(follow_hints),
        )
        self.token = token
        self._codecs: Chain | None = None
        if value_codecs or encode_logs_and_errors:
            from .values import _chain  # A program without codecs need not import it.

            self._codecs = _chain.Chain(value_codecs, bool(encode_logs_and_errors))
        self._batch_scope: Callable[[Job], AbstractContextManager[object]] | None = None
        """A framework's setup, once in each thread that works on a batch. It gets the first job."""
        self.tasks: dict[str, Task[..., Any]] = {}
        """The tasks that a worker of this app runs, by kind."""
        self._adopted: dict[str, list[str]] = {}
        """The kinds that belong to another backend of Django, with the queues in which they are left to its workers."""
        self._remotes: dict[str, Task[..., Any]] = {}
        self.schedules: list[schedules.Schedule] = []
        self.resources: list[Resource[Any]] = []
        self.middlewares: list[Callable[[Job], AbstractContextManager[object]]] = []
        self.add_middlewares: list[Callable[[Prepared[Any]], AbstractContextManager[object]]] = []
        self._hooks: list[Callable[[Job, AttemptOutcome], object]] = []
        self._hooks_want_completions = False
        self._more_queues: list[str] = []
        self._start_warnings: list[str] = []
        """A worker logs them once, however many children load the app."""
        self.queues = Queues(self)
        self.limits = Limits(self)
        self.erasures = Erasures(self)
        self._client: Client | None = None
        apps[id(self)] = self

    @property
    def value_codecs(self) -> tuple[ValueCodec, ...]:
        """Those that the app was made with. They cannot be changed."""
        return tuple(self._codecs._codecs.values()) if self._codecs else ()

    @property
    def client(self) -> Client:
        """For the integrations of this package."""
        if self._client is None or not self._client.current():
            self.close()
            self._client = Client(self.settings, self.token, self._client)
        return self._client

    def close(self) -> None:
        """Close idle connections. The app can still be used."""
        if self._client:
            self._client.transport.close()

    @overload
    def task[**P, R](self, fn: Callable[P, Coroutine[Any, Any, R]], /) -> AsyncTask[P, R]: ...
    @overload
    def task[**P, R](self, fn: Callable[P, R], /) -> Task[P, R]: ...
    @overload
    def task(
        self, /, *, kind: str = "", pool: Pool | None = None, at_most_once: bool = False, **options: Unpack[Declaration]
    ) -> Decorator: ...
    def task(
        self,
        fn: Any = None,
        /,
        *,
        kind: str = "",
        pool: Pool | None = None,
        at_most_once: bool = False,
        **options: Unpack[Declaration],
    ) -> Any:
        """Declare a task. Its kind is the name of its function by default, so it can move to another module.

        Coroutines run in the pool "async" and other functions in "thread". In "process", each runs alone.
        With `at_most_once`, a task that has started never runs again: if it fails or is interrupted, it is dead.
        Its pool is then "process" by default, so that no neighbour can interrupt it.
        """
        if at_most_once and options.setdefault("max_attempts", 1) != 1:
            raise InvalidArguments("`at_most_once` allows only one attempt")

        def decorate(fn: Callable[..., Any]) -> Task[..., Any]:
            is_async = inspect.iscoroutinefunction(fn)
            usual: Pool = "async" if is_async else "thread"
            if pool not in (None, usual, "process"):
                raise InvalidArguments(f"{fn.__qualname__}: the pool must be {usual!r} or 'process', not {pool!r}")
            if inspect.isgeneratorfunction(fn) or inspect.isasyncgenfunction(fn):
                raise InvalidArguments(f"{fn.__qualname__}: a generator cannot be a task")
            task: Task[..., Any] = (AsyncTask if is_async else Task)(
                self, fn, kind or fn.__name__, pool or ("process" if at_most_once else usual), options
            )
            task.at_most_once = bool(at_most_once)
            return self._register(task, shared=bool(kind))

        return decorate if fn is None else decorate(fn)

    @overload
    def batch_task[T](self, fn: Callable[[Sequence[BatchItem[T]]], object], /) -> Task[[T], Any]: ...
    @overload
    def batch_task(
        self, /, *, kind: str = "", size: int = 100, wait: Duration = 0.1, **options: Unpack[BatchDeclaration]
    ) -> BatchDecorator: ...
    def batch_task(
        self,
        fn: Any = None,
        /,
        *,
        kind: str = "",
        size: int = 100,
        wait: Duration = 0.1,
        **options: Unpack[BatchDeclaration],
    ) -> Any:
        """Declare a task whose function gets up to `size` tasks in one call, as a tuple of `BatchItem`.

        `add` takes the payload of one task, which waits for up to `wait` seconds for its batch to fill. The function
        returns None if all have succeeded, a list with a result or an exception for each item, or a dict by item, in
        which a missing item has succeeded. If it raises, all fail. With `retry_singly`, it is first called again for
        each task alone, in the same attempt. With `one_request`, a batch counts once in the limit of its queue.
        """
        for name in options.keys() & {"at_most_once", "pool"}:
            raise InvalidArguments(f"a batch handler cannot have `{name}`")
        if "batch_size" in options:
            raise InvalidArguments("`batch_size` is for the final task of a batch of dependencies; use `size`")
        retry_singly = options.pop("retry_singly", False)
        one_request = options.pop("one_request", False)

        def decorate(fn: Callable[..., Any]) -> Task[..., Any]:
            batch = batching.declare(fn, size, wait, retry_singly, one_request)
            pool: Pool = "async" if inspect.iscoroutinefunction(fn) else "thread"
            return self._register(Task(self, fn, kind or fn.__name__, pool, options, batch), shared=bool(kind))

        return decorate if fn is None else decorate(fn)

    def _new_steps(self, job: Job) -> Steps:
        from .steps import Steps  # A program that only adds tasks need not import it.

        return Steps(job)

    def _new_local_run(self, job: Job) -> LocalRun:
        from ._execution.local_run import LocalRun

        return LocalRun(job)

    def _register(self, task: Task[..., Any], shared: bool) -> Task[..., Any]:
        if other := self.tasks.get(task.kind):
            where = f"{other.fn.__module__}.{other.fn.__qualname__}"
            raise InvalidArguments(f"the kind {task.kind!r} is taken by {where}; give one of them another `kind`")
        self.tasks[task.kind] = task
        if self.name and not shared:
            task._belong_to(self.name)
        return task

    def remote[**P, R](self, *, kind: str = "", **options: Unpack[Options]) -> Callable[[Callable[P, R]], Task[P, R]]:
        """Declare the signature of a task that another program runs."""

        def decorate(fn: Callable[P, R]) -> Task[P, R]:
            task: Task[P, R] = Task(self, fn, kind or fn.__name__, None, options)
            self._remotes[task.kind] = task
            return task

        return decorate

    def schedule(self, name: str, task: Prepared[Any], **times: Unpack[schedules.Times]) -> None:
        """Declare a schedule. Workers store it when they start, and from then on the server adds its tasks."""
        if not isinstance(task, Prepared):
            raise InvalidArguments(f"schedule {name!r} needs a task with its arguments: task.prepare(...)")
        if task.task.app._codecs and not self._codecs:
            raise InvalidArguments(f"schedule {name!r}: the App of its task has value_codecs, so this one needs them")
        schedule = schedules.declare(name, task, times)
        if any((s.queue, s.name) == (schedule.queue, name) for s in self.schedules):
            raise InvalidArguments(f"queue {schedule.queue!r} has two schedules named {name!r}")
        self.schedules.append(schedule)

    def middleware(self, fn: Callable[[Job], Iterator[object]]) -> Callable[[Job], Iterator[object]]:
        """Wrap each handler in a generator that yields once. The first to be declared is the outermost."""
        self.middlewares.append(contextlib.contextmanager(fn))
        return fn

    def add_middleware(
        self, fn: Callable[[Prepared[Any]], Iterator[object]]
    ) -> Callable[[Prepared[Any]], Iterator[object]]:
        """Wrap each add in a generator that yields once."""
        self.add_middlewares.append(contextlib.contextmanager(fn))
        return fn

    def on_outcome[T](self, fn: Callable[[Job, AttemptOutcome], T]) -> Callable[[Job, AttemptOutcome], T]:
        """Call a function when the server has stored how an attempt has ended, also after a timeout or a crash.

        It runs in a thread of a worker's child, and cannot change the outcome. For what must happen, use `on_failure`.
        """
        if inspect.iscoroutinefunction(fn) or inspect.isgeneratorfunction(fn) or inspect.isasyncgenfunction(fn):
            raise InvalidArguments("on_outcome needs a plain function, not a coroutine or generator")
        self._hooks.append(fn)
        self._hooks_want_completions = True
        return fn

    def resource[T](self, fn: Callable[[], Iterator[T]] | Callable[[], AsyncIterator[T]]) -> Resource[T]:
        """Declare a generator whose value each worker process holds from its start to its end."""
        resource = Resource[T](fn)
        self.resources.append(resource)
        return resource

    def handle(self, queue: str, id: str | UUID, key: str = "") -> Handle[Any]:
        """Return the handle of any task. Its result is plain JSON."""
        return Handle(self, queue, str(id), key)

    def find(self, queue: str, unique: str, *, key: str = "") -> Handle[Any]:
        """Like `Task.find`, for a task of any kind. Its result is plain JSON."""
        handle = self.handle(queue, _find.task_id(self, queue, unique, key), key)
        handle._found_by = _unique.Name(queue, unique, key)
        return handle

    async def find_async(self, queue: str, unique: str, *, key: str = "") -> Handle[Any]:
        """The asynchronous form of `find`."""
        return await _threads.call(lambda: self.find(queue, unique, key=key))

    def cancel_unique(self, queue: str, unique: str, *, key: str = "") -> _unique.CancelledTasks:
        """Like `Task.cancel_unique`, for tasks of any kind."""
        return _unique.cancel(self, _unique.Name(queue, unique, key))

    async def cancel_unique_async(self, queue: str, unique: str, *, key: str = "") -> _unique.CancelledTasks:
        """The asynchronous form of `cancel_unique`."""
        return await _threads.call(lambda: self.cancel_unique(queue, unique, key=key))

    def add_many[R](self, tasks: Iterable[Prepared[R]]) -> list[Handle[R]]:
        """Add tasks in their order and in few requests. If any is refused, raise BatchError; the others are added."""
        tasks = _prepared(tasks)
        if _in_transaction(tasks):
            _outbox.add_many(tasks)
            return [prepared.handle for prepared in tasks]
        for prepared in tasks:
            if prepared.task.on_commit not in (None, False):
                prepared.add()
        self._add_now([t for t in tasks if t.task.on_commit in (None, False)], tasks)
        return [prepared.handle for prepared in tasks]

    async def add_many_async[R](self, tasks: Iterable[Prepared[R]]) -> list[Handle[R]]:
        """The asynchronous form of `add_many`."""
        tasks = _prepared(tasks)
        context = contextvars.copy_context()
        if _in_transaction(tasks):
            await _outbox.add_many_async(tasks)
            return [prepared.handle for prepared in tasks]
        for prepared in tasks:
            if prepared.task.on_commit not in (None, False):
                raise InvalidArguments("with `on_commit`, use add_many, which then does not block")
        return await _threads.call(lambda: context.run(self.add_many, tasks))

    def add_batch[R](self, members: Iterable[Prepared[Any]], *, then: Prepared[R]) -> Handle[R]:
        """Add tasks, and a final one that runs when all of them are completed. Return the handle of that one.

        Up to 1,000 members are the `parents` of the final task, which can read their results.
        """
        *members, then = _prepared([*members, then])
        if _in_transaction([*members, then]):
            if any("unique" in prepared.task.fields for prepared in (*members, then)):
                raise InvalidArguments("in a `transaction`, the tasks of a batch cannot be `unique`")
        elif any(member.task.on_commit != then.task.on_commit for member in members):
            raise InvalidArguments("the tasks of a batch must have the same `on_commit`")
        if len(members) <= MAX_PARENTS and "after" not in then.task.fields:
            return self.add_many([*members, then._with(after=[member.handle for member in members])])[-1]
        final = then._with(batch_size=len(members))
        try:
            self.add_many([final, *(member._with(member_of=final.handle) for member in members)])
        except BatchError as error:
            error.add_note(f"The final task {final.handle.id}, if it was added, waits for the missing members.")
            raise
        return final.handle

    def results[R](self, handles: Iterable[Handle[R]], timeout: float | timedelta | None = None) -> list[R]:
        """Wait for many tasks in few requests, and return their results in order. It raises like `Handle.result`."""
        handles = list(handles)
        end = until(timeout)
        items: dict[int, _wire.Item] = {}
        for queue in {handle.queue for handle in handles}:
            some = [handle for handle in handles if handle.queue == queue]
            with waiting(some):
                found = self.client.awaits(queue, False).wait([h._awaited() for h in some], end)
            items |= {id(handle): handle._decoded(item) for handle, item in zip(some, found, strict=True)}
        return [handle._value(items[id(handle)]) for handle in handles]

    def _add_now[R](self, tasks: list[Prepared[R]], among: Sequence[Prepared[R]] = ()) -> None:
        answers: dict[int, Handle[R] | ServerError] = {}
        for group in _groups(tasks):
            answers |= zip(map(id, group), self._add_group(group), strict=True)
        if any(isinstance(answer, ServerError) for answer in answers.values()):
            raise BatchError([answers.get(id(t), t.handle) for t in among or tasks])

    def _add_group[R](self, group: list[Prepared[R]]) -> list[Handle[R] | ServerError]:
        adds = self.client.adds(group[0].task.queue, group[0].task.sticky_worker)
        # Middleware runs for one task after the other, before the request that they share.
        specs = []
        for prepared in group:
            with prepared._middleware() if self.add_middlewares else contextlib.nullcontext():
                specs.append(prepared._encode())
        answers = zip(group, adds.add_many(specs), strict=True)
        return [answer if isinstance(answer, ServerError) else t._added(answer) for t, answer in answers]


def _prepared[R](tasks: Iterable[Prepared[R]]) -> list[Prepared[R]]:
    tasks = list(tasks)
    for task in tasks:
        if not isinstance(task, Prepared):
            raise InvalidArguments(f"expected what task.prepare(...) returns, not {type(task).__name__}")
    return tasks


def _in_transaction[R](tasks: list[Prepared[R]]) -> bool:
    targets = {prepared.task.transaction for prepared in tasks}
    if len(targets) > 1:
        raise InvalidArguments("tasks that are added together must have the same `transaction`")
    return bool(targets - {None})


def _groups[R](tasks: list[Prepared[R]]) -> Iterator[list[Prepared[R]]]:
    """Group tasks by queue, so that each is added after those that it names."""
    groups: dict[tuple[str, str], list[Prepared[R]]] = {}
    waiting: set[tuple[str, str]] = set()
    for prepared in tasks:
        task = prepared.task
        refs = [*task.fields.get("after", ()), *filter(None, [task.fields.get("batch")])]
        if any(ref.queue != task.queue and (ref.queue, ref.id) in waiting for ref in refs):
            yield from groups.values()
            groups = {}
            waiting = set()
        groups.setdefault((task.queue, task.sticky_worker), []).append(prepared)
        waiting.add((task.queue, prepared.handle.id))
    yield from groups.values()
