"""Declared tasks, and adding them."""

from __future__ import annotations

import contextlib
import functools
import inspect
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, Unpack, cast

import msgspec

from . import _direct, _dropped_fields, _find, _origin, _outbox, _parents, _threads, _unique, _wire, batching
from ._adds import _add_order
from ._batch_signature import BatchSignature
from ._codec import Mismatch, Signature
from ._database import _commit, _sql
from ._encoded import _info
from ._ids import new_id
from ._rules import render
from .errors import InvalidArguments, Unavailable
from .handle import Handle
from .options import TASK_RULES, Declaration, Options

if TYPE_CHECKING:
    from uuid import UUID

    from .app import App

# A type parameter would be inferred as invariant, because the attributes of `Prepared` can be assigned.
R_co = TypeVar("R_co", covariant=True)

Pool = Literal["async", "thread", "process"]

# Test fixtures learn of adds here.
observers: list[Callable[[Prepared[Any]], None]] = []


@functools.lru_cache(maxsize=1000)
def _warn_once(queue: str, warning: str) -> None:
    logging.getLogger("switchyard").warning("add to %s: %s", queue, warning)


class Prepared(Generic[R_co]):  # noqa: UP046
    """A task with its checked arguments, for `App.add_many` or `App.schedule`. Middleware can change `headers`."""

    __slots__ = ("_given", "handle", "headers", "payload", "task")

    def __init__(self, task: Task[..., R_co], payload: bytes) -> None:
        self.task = task
        self.payload = payload
        self._given: tuple[tuple[Any, ...], dict[str, Any]] = (), {}
        self.headers: dict[str, str] = dict(task.fields.get("headers", ()))
        id = task.fields.get("id") or (new_id() if task.transaction is None else _outbox.marked(new_id()))
        self.handle = task.handle(id)
        """Later tasks of the same `add_many` can name it in `after` or `member_of`."""

    @property
    def args(self) -> dict[str, Any]:
        """The arguments by name, as a worker receives them."""
        return self.task.signature.decode(self.payload)

    def __repr__(self) -> str:
        if self.task.app._codecs:
            return f"<Prepared {self.task.kind}>"
        return f"<Prepared {self.task.kind} {self.payload[:200].decode(errors='replace')}>"

    def add(self) -> Handle[R_co]:
        """Add the task. Adding it again within ten minutes adds nothing, so this can follow an `Unavailable`."""
        if self.task.transaction is not None:
            with self._middleware():
                self._added(_wire.Item(id=_sql.scalar(self.task.transaction, _outbox.ADD, _outbox.values(self))))
        elif self.task.on_commit not in (None, False):
            _commit.after_commit(self.task.on_commit, self)
        else:
            self._add()
        return self.handle

    async def add_async(self) -> Handle[R_co]:
        """The asynchronous form of `add`."""
        task = self.task
        if task.transaction is not None:
            with self._middleware():
                values = _outbox.values(self, await self._stored_async())
                id = await _sql.scalar_async(task.transaction, _outbox.ADD, values)
                return self._added(_wire.Item(id=id))
        if task.on_commit not in (None, False):
            if not _commit.is_django(task.on_commit):
                return self.add()
            from asgiref.sync import sync_to_async  # Django's transactions belong to a thread.

            return await sync_to_async(self.add)()
        adds = task.app.client.adds(task.queue, task.sticky_worker)
        try:
            if not task.app.add_middlewares and not task.app._codecs:
                return self._added(await adds.add_async(self._encode()))
            with self._middleware() if task.app.add_middlewares else contextlib.nullcontext():
                spec = self._encode(await self._stored_async())
                if task.app._codecs and (group := self._order_group()):
                    return self._added(await _add_order.enqueue(adds, spec, group))
                return self._added(await adds.add_async(spec))
        except Unavailable as error:
            error.task_id = self.handle.id
            raise

    def _add(self) -> None:
        task = self.task
        try:
            with self._middleware() if task.app.add_middlewares else contextlib.nullcontext():
                self._added(task.app.client.adds(task.queue, task.sticky_worker).add(self._encode()))
        except Unavailable as error:
            error.task_id = self.handle.id
            raise

    @contextlib.contextmanager
    def _middleware(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            for middleware in self.task.app.add_middlewares:
                stack.enter_context(middleware(self))
            yield

    def _with(self, **options: Unpack[Options]) -> Prepared[R_co]:
        other = Prepared(self.task.using(**options), self.payload)
        other.handle = self.handle
        other.headers = self.headers
        return other

    def _stored(self) -> msgspec.Raw:
        """Return the payload as the server gets it."""
        codecs = self.task.app._codecs
        return codecs.encode(self.payload, self._value_info()) if codecs else msgspec.Raw(self.payload)

    async def _stored_async(self) -> msgspec.Raw:
        task = self.task
        codecs = task.app._codecs
        if codecs is None:
            return msgspec.Raw(self.payload)
        group = self._order_group()
        if group:
            return await _add_order.encode(codecs, self.payload, self._value_info(), (task.queue, group))
        return await codecs.encode_async(self.payload, self._value_info())

    def _value_info(self) -> _info.ValueInfo:
        task = self.task
        fields = task.fields | {"id": self.handle.id, "kind": task.kind, "headers": self.headers}
        return _info.of_fields(_info.PAYLOAD, task.app.client.transport.settings.namespace, task.queue, fields)

    def _order_group(self) -> str | None:
        """Adds with one key or unique value must keep their order."""
        fields = self.task.fields
        group: str | None = fields.get("key") or fields.get("unique", {}).get("value")
        return group

    def _spec(self) -> dict[str, Any]:
        """Its payload is plain. Whoever sends it applies the app's codecs."""
        task = self.task
        spec = {"kind": task.kind, "json": msgspec.Raw(self.payload), **task.fields}
        if "batch_size" in spec:
            self.headers[_parents.BATCH_HEADER] = "true"
        if self.headers or task._notes:
            spec["headers"] = self.headers | task._notes
        if spec.pop("on_cancel", False):
            if "on_failure" not in spec:
                raise InvalidArguments(f"{task.kind} has `on_cancel`, but no failure handler in `on_failure`")
            spec["on_failure"] = spec["on_failure"] | {"on_cancel": True}
        if "on_failure" in spec and spec["on_failure"]["queue"] == task.queue:
            spec["on_failure"] = spec["on_failure"] | {"queue": ""}
        return spec

    def _encode(self, stored: msgspec.Raw | None = None) -> bytes:
        spec = self._spec()
        if self.task.app._codecs:
            spec["json"] = stored or self._stored()
        spec["id"] = self.handle.id
        return _wire.encode(spec)

    def _added(self, item: _wire.Item) -> Handle[R_co]:
        handle = self.handle
        handle.id = item.id
        handle.already_added = item.already_added
        handle.merged = item.merged
        handle.warning = item.warning
        if item.warning:
            _warn_once(handle.queue, item.warning)
        for observer in observers:
            observer(self)
        return handle


class Task[**P, R]:
    """A function that workers run. Calling it runs it here instead."""

    def __init__(
        self,
        app: App,
        fn: Callable[P, Any],
        kind: str,
        pool: Pool | None,
        options: Options,
        batch: batching.Batching | None = None,
    ) -> None:
        self.app = app
        self.fn = fn
        self.kind = kind
        self.pool = pool
        """None for a task that another program runs."""
        self.is_async = inspect.iscoroutinefunction(fn)
        self.signature: Signature = (BatchSignature if batch else Signature)(fn, kind, app.strict)
        self._batching = batch
        _origin.note()
        self._owner = ""
        self._adapter: Task[..., Any] | None = None
        """Takes the arguments as the user's function does, if a framework has wrapped that."""
        self._notes: dict[str, str] = {}
        self.at_most_once = False
        options = options.copy()
        policy = cast(Declaration, options).pop("dropped_fields", None)
        self._dropped_fields = None if policy is None else _dropped_fields.checked(policy)
        self._sampler = _dropped_fields.Sampler()
        self.queue = "default"
        self.sticky_worker = ""
        self.on_commit: Any = None
        self.transaction: Any = None
        self.fields: dict[str, Any] = {}
        self.__doc__ = fn.__doc__
        self.__wrapped__ = fn
        self._apply(options)

    def __repr__(self) -> str:
        return f"<Task {self.kind} of queue {self.queue}>"

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        if self.pool is None:
            raise TypeError(f"{self.kind} runs in another program; use {self.kind}.add(...)")
        if self._batching:
            payload = self.prepare(*args, **kwargs).args["payload"]
            job = _direct.new_job(self.app, self.kind, self.queue, new_id())
            return cast(R, batching.call_with_one(self.fn, batching.BatchItem(payload, job)))
        call = functools.partial(self.fn, *args, **kwargs)
        result: R = _direct.call(self, new_id(), call) if self.app.strict else call()
        return result

    if not TYPE_CHECKING:  # A misspelt attribute stays a type error.

        def __getattr__(self, name: str) -> Any:
            advice = {
                "delay": "add(...)",
                "apply_async": "using(...).add(...)",
                "s": "prepare(...)",
                "name": "kind",
            }.get(name)
            raise AttributeError(f"a task has no {name!r}" + (f"; use .{advice}" if advice else ""))

    def using(self, **options: Unpack[Options]) -> Task[P, R]:
        """Return this task with other options: `charge.using(delay=30).add(order)`."""
        task: Task[P, R] = Task.__new__(type(self))
        vars(task).update(vars(self))
        task._apply(options)
        return task

    def prepare(self, /, *args: P.args, **kwargs: P.kwargs) -> Prepared[R]:
        """Check the arguments, without adding the task."""
        try:
            prepared = Prepared(self, self.signature.codecs[0].encode(self.signature.bind(args, kwargs)))
        except Mismatch as error:
            raise InvalidArguments(f"{self.kind}: {error.text(self.app._codecs)}") from None
        prepared._given = args, kwargs
        return prepared

    def add(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R]:
        """Add the task. It is on disk when this returns, unless it has `transaction` or `on_commit`."""
        return self.prepare(*args, **kwargs).add()

    async def add_async(self, /, *args: P.args, **kwargs: P.kwargs) -> Handle[R]:
        """The asynchronous form of `add`."""
        return await self.prepare(*args, **kwargs).add_async()

    def handle(self, id: str | UUID) -> Handle[R]:
        """Return the handle of a task of this kind that was added before."""
        return Handle(self.app, self.queue, str(id), self.fields.get("key", ""), self.signature.codecs[1])

    def find(self, unique: str, *, key: str | None = None) -> Handle[R]:
        """Return the task of this kind that has a unique value: a started one, a waiting one, or else the newest.

        A task with a key is found only with it. Raises ServerError with the reason TASK_NOT_FOUND if there is none.
        """
        name = self._name(unique, key)
        handle: Handle[R] = Handle(
            self.app, self.queue, _find.task_id(self.app, *name), name.key, self.signature.codecs[1]
        )
        handle._found_by = name
        return handle

    async def find_async(self, unique: str, *, key: str | None = None) -> Handle[R]:
        """The asynchronous form of `find`."""
        return await _threads.call(lambda: self.find(unique, key=key))

    def cancel_unique(self, unique: str, *, key: str | None = None) -> _unique.CancelledTasks:
        """Cancel all tasks of this kind with a unique value that wait, run or are dead, and return a list of them.

        Dead letters count too. Tasks with a key are found only with it.
        """
        return _unique.cancel(self.app, self._name(unique, key))

    async def cancel_unique_async(self, unique: str, *, key: str | None = None) -> _unique.CancelledTasks:
        """The asynchronous form of `cancel_unique`."""
        return await _threads.call(lambda: self.cancel_unique(unique, key=key))

    def _name(self, unique: str, key: str | None) -> _unique.Name:
        return _unique.Name(self.queue, unique, self.fields.get("key", "") if key is None else key, self.kind)

    def _apply(self, options: Options) -> None:
        for name in options.keys() & {"kind", "pool", "at_most_once", "dropped_fields"}:
            raise InvalidArguments(f"`{name}` belongs on @app.task, not in `using`")
        after: Any = options.get("after")
        if isinstance(after, Handle | Iterable):
            options["after"] = after = [after] if isinstance(after, Handle) else list(after)
        new = render(options, TASK_RULES)
        if "after" in options:
            notes = self._notes | {_wire.KINDS_HEADER: _parents.note(after or [])}
            self._notes = {name: value for name, value in notes.items() if value}
        if "on_failure" in new:
            new["on_failure"] = self._failure_handler(new["on_failure"])
        if "headers" in new:
            new["headers"] = self.fields.get("headers", {}) | new["headers"]
        self.queue = new.pop("queue", self.queue)
        if "sticky_worker" in options:
            self.sticky_worker = new.pop("sticky_worker", "")
        if "on_commit" in options:
            self.on_commit = new.pop("on_commit", None)
        if "transaction" in options:
            self.transaction = new.pop("transaction", None)
        elif self.transaction is not None and _commit.overrules(options.get("on_commit"), self.transaction):
            self.transaction = None
        if self.sticky_worker and self.transaction is not None:
            raise InvalidArguments("a task with `sticky_worker` cannot be added in a `transaction`")
        if "member_of" in new:
            new["batch"] = new.pop("member_of")
        self.fields = {name: value for name, value in self.fields.items() if name not in options} | new

    def _failure_handler(self, handler: object) -> dict[str, Any]:
        if not isinstance(handler, Task):
            raise InvalidArguments(f"option `on_failure`: expected a task, got {type(handler).__name__}")
        for name in handler.signature.required - self.signature.always_sent():
            raise InvalidArguments(f"{handler.kind} gets the arguments of {self.kind}, so `{name}` needs a default")
        for name in handler.fields.keys() - {"max_attempts", "retry", "timeout", "lease_time"}:
            raise InvalidArguments(f"{handler.kind} cannot have the option `{name}` as a failure handler")
        return {"kind": handler.kind, "queue": handler.queue, **handler.fields}

    def _belong_to(self, app: str) -> None:
        """Keep the task apart from those of other apps whose functions have the same name."""
        self._owner = app
        self._notes = self._notes | {_wire.APP_HEADER: app}
