"""A task that has been added."""

from __future__ import annotations

import contextlib
import logging
import math
import os
import re
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import quote
lazy import asyncio

import msgspec

from . import _outbox, _rules, _threads, _unique, _wire, history
from ._awaits import Awaited
from ._codec import Codec, Mismatch, dump
from ._encoded import _envelope, _info, _views
from ._ids import new_id
from ._json import _changes, _values
from ._running import current
from .errors import InvalidArguments, ResultUnavailable, ServerError, TaskFailed

if TYPE_CHECKING:
    from uuid import UUID

    from .app import App
    from .values._chain import Chain


_ADDRESS = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(\.[\w-]+){1,2}")

_log = logging.getLogger("switchyard")


class _Got(_wire.Message):
    task: _wire.TaskInfo


class Handle[R]:
    """Names a task on the server. To get one in another process, pass its `id` to `Task.handle`."""

    __slots__ = ("_app", "_codec", "_found_by", "already_added", "id", "key", "merged", "queue", "warning")
    _has_ended = False

    def __init__(self, app: App, queue: str, id: str, key: str = "", codec: Codec | None = None) -> None:
        self._app = app
        self._codec = codec
        self._found_by: _unique.Name | None = None
        self.queue = queue
        self.id = id
        self.key = key
        self.already_added = False
        """An earlier add had the same ID."""
        self.merged = False
        """Nothing was added, and `id` is that of the task with the same unique value."""
        self.warning = ""
        """Which part of the add could not be honoured. It is also logged, once for each queue."""

    def __repr__(self) -> str:
        return f"<Handle {self.queue}/{self.id}>"

    if not TYPE_CHECKING:  # A misspelt attribute stays a type error.

        def __getattr__(self, name: str) -> Any:
            advice = {"get": "result()", "revoke": "cancel()", "state": "info().state", "status": "info().state"}
            raise AttributeError(f"a handle has no {name!r}" + (f"; use .{advice[name]}" if name in advice else ""))

    def result(self, timeout: float | timedelta | None = None) -> R:
        """Wait for the result, through retries and restarts.

        Raises TaskFailed if the task will not complete, and TimeoutError if it goes on after `timeout`.
        """
        with waiting([self]):
            [item] = self._app.client.awaits(self.queue, False).wait([self._awaited()], until(timeout))
        return self._value(self._decoded(item))

    async def result_async(self, timeout: float | timedelta | None = None) -> R:
        """The asynchronous form of `result`."""
        with waiting([self]):
            return await self._result_async(timeout)

    async def _result_async(self, timeout: float | timedelta | None) -> R:
        awaits = self._app.client.awaits(self.queue, False)
        if timeout is None:
            return await self._value_async(await awaits.wait_async(self._awaited()))
        try:
            async with asyncio.timeout(until(timeout) - time.monotonic()):
                item = await awaits.wait_async(self._awaited())
        except TimeoutError:  # One more look tells why, and finds a result that was there all along.
            [item] = await _threads.call(lambda: awaits.wait([self._awaited()], 0))
        return await self._value_async(item)

    def progress(self) -> Iterator[_wire.Progress]:
        """Yield the task's progress until it has ended. Reports that follow each other closely may be skipped."""
        awaits = self._app.client.awaits(self.queue, True)
        task = self._awaited()
        while True:
            with waiting([self]):
                [item] = awaits.wait([task])
            if item.done or not (item.task and item.task.progress):
                return
            task = self._awaited(item.task.progress)
            yield item.task.progress

    async def progress_async(self) -> AsyncIterator[_wire.Progress]:
        """The asynchronous form of `progress`."""
        awaits = self._app.client.awaits(self.queue, True)
        task = self._awaited()
        while True:
            with waiting([self]):
                item = await awaits.wait_async(task)
            if item.done or not (item.task and item.task.progress):
                return
            task = self._awaited(item.task.progress)
            yield item.task.progress

    def info(self) -> _wire.TaskInfo:
        """Return the task's state, progress and attempts, without waiting."""
        got: _Got = self._app.client.transport.json("GET", self._path(f"?key={quote(self.key)}"), into=_Got)
        return _views.task(self._app._codecs, got.task)

    async def info_async(self) -> _wire.TaskInfo:
        """The asynchronous form of `info`."""
        return await _threads.call(self.info)

    def cancel(self) -> bool:
        """Cancel the task, and stop its handler. Return False if it had ended in another way.

        A handle from `find` logs a warning if other tasks have its unique value; `cancel_unique` cancels them all.
        """
        cancelled = self._cancel()
        if self._found_by:
            _unique.warn_of_others(self._app, self._found_by, self.id)
        return cancelled

    def _cancel(self) -> bool:
        try:
            self._post(":cancel")
        except ServerError as error:
            if error.reason in ("TASK_ALREADY_COMPLETED", "TASK_EXPIRED", "TASK_MOVED", "TASK_SUPERSEDED"):
                return False
            if error.reason != "TASK_CANCELLED":
                raise
        return True

    async def cancel_async(self) -> bool:
        """The asynchronous form of `cancel`."""
        return await _threads.call(self.cancel)

    def reschedule(self, *, delay: float | timedelta | None = None, run_at: datetime | None = None) -> None:
        """Change when the task starts, or when its sleep or wait ends; by default to now."""
        self._post(":reschedule", **_rules.render({"delay": delay, "run_at": run_at}, _rules.START))

    def signal(self, name: str, value: object = None) -> _wire.Signaled:
        """Send the task a value, which is kept until it asks for it. Each name holds one; repeating it is harmless.

        Any wait for that name can receive it, also after `continue_as_new`. For an approval, use `answer`.
        """
        if isinstance(name, str) and _ADDRESS.fullmatch(name):
            _log.warning("the name of a signal to task %s looks like an address, which needs handle.answer", self.id)
        signaled = self._signal("name", name, value)
        if signaled.late:
            _log.warning('the signal "%s" to task %s is late: its wait is over', name, self.id)
        return signaled

    async def signal_async(self, name: str, value: object = None) -> _wire.Signaled:
        """The asynchronous form of `signal`."""
        return await _threads.call(lambda: self.signal(name, value))

    def answer(self, address: str, value: object = None) -> _wire.Signaled:
        """Send a value to the one wait that has this `Steps.address`. If that is over, the result is `late`.

        Repeating it is harmless, and another value raises ServerError with the reason SIGNAL_EXISTS.
        """
        if not isinstance(address, str):
            raise InvalidArguments(f"expected what steps.address(...) returns, got {type(address).__name__}")
        signaled = self._signal("address", address, value)
        if signaled.late:
            _log.warning("an answer to task %s is late, and has no effect: its wait is over", self.id)
        return signaled

    async def answer_async(self, address: str, value: object = None) -> _wire.Signaled:
        """The asynchronous form of `answer`."""
        return await _threads.call(lambda: self.answer(address, value))

    def _signal(self, field: str, target: str, value: object) -> _wire.Signaled:
        codecs = self._app._codecs
        stored = _encode("signal", target, value, redact=bool(codecs))
        if codecs:
            stored.json = codecs.encode_signal(target, stored.json, self._receiver(codecs, _info.SIGNAL))
        return msgspec.convert(self._post(":signal", **{field: target}, value=stored), _wire.Signaled)

    def _receiver(self, codecs: Chain, role: str) -> _info.ValueInfo:
        """Describe a signal or a message to the codecs. The task is looked up only if one of them needs that."""
        transport = self._app.client.transport
        namespace = transport.settings.namespace
        if not codecs.needs_task:
            return _info.ValueInfo(role, namespace, self.queue, self.id, key=self.key)
        got: dict[str, Any] = transport.json("GET", self._path(f"?key={quote(self.key)}"))
        task = got["task"]
        if task.get("contentWithheld"):
            problem = f'the value codecs need to know the task that gets the {role}, which takes the right "payloads"'
            raise ServerError("ACCESS_DENIED", problem)
        stored = _envelope.parse(msgspec.json.decode(_wire.encode(task), type=_wire.Value))
        info = _info.of_fields(role, namespace, self.queue, task)
        return msgspec.structs.replace(info, tenant=_envelope.tenant_in(stored))

    def send(self, name: str, value: object = None, *, id: str | int | UUID | None = None) -> _wire.Sent:
        """Send the task a message, which queues up behind the others of its name.

        Sending a name and an `id` again has no effect. Raises ServerError if the task has ended, or with the reason
        TASK_FINISHING if `Steps.try_finish` has returned True.
        """
        message_id = os.urandom(16).hex() if id in (None, "") else str(id)
        codecs = self._app._codecs
        stored = _encode("message", name, value, redact=bool(codecs))
        if codecs:
            stored.json = codecs.encode(stored.json, self._receiver(codecs, _info.MESSAGE))
        sent = self._post(":send", name=name, value=stored, messageId=message_id)
        return msgspec.convert(sent, _wire.Sent)

    async def send_async(self, name: str, value: object = None, *, id: str | int | UUID | None = None) -> _wire.Sent:
        """The asynchronous form of `send`."""
        return await _threads.call(lambda: self.send(name, value, id=id))

    def steps(self) -> list[history.StepInfo]:
        """Return the task's steps, signals and children, in the order in which they were recorded."""
        return list(history.steps(self))

    async def steps_async(self) -> list[history.StepInfo]:
        """The asynchronous form of `steps`."""
        return await _threads.call(self.steps)

    def redrive_from(self, step: str) -> int:
        """Run a dead task again without this step and all later ones, and return their number."""
        redriven = self._post(":redriveFromStep", step=step)
        for warning in redriven.get("warnings", ()):
            _log.warning("task %s: %s", self.id, warning)
        return int(redriven.get("discarded", 0))

    async def redrive_from_async(self, step: str) -> int:
        """The asynchronous form of `redrive_from`."""
        return await _threads.call(lambda: self.redrive_from(step))

    def log(self, cursor: int = 0, *, follow: bool = False) -> Iterator[history.LogLine]:
        """Yield the lines after the one numbered `cursor`, or for -n the last n.

        With `follow`, wait for more until the task has ended or is dead.
        """
        reader = history.LogReader(self, cursor, follow)
        while not reader.done:
            with waiting([self] * follow):
                lines = reader.read()
            yield from lines

    async def log_async(self, cursor: int = 0, *, follow: bool = False) -> AsyncIterator[history.LogLine]:
        """The asynchronous form of `log`."""
        reader = history.LogReader(self, cursor, follow)
        while not reader.done:
            with waiting([self] * follow):
                lines = await _threads.call(reader.read)
            for line in lines:
                yield line

    def stream(self, name: str, cursor: int = 0, *, follow: bool = True) -> Iterator[history.StreamEntry]:
        """Yield the entries of a stream after the one numbered `cursor`, or for -n the last n.

        It waits for more, through retries, until the task has ended or is dead; `result` tells which. With
        `follow=False`, it ends after the entries that are stored now.
        """
        reader = history.StreamReader(self, name, cursor, follow)
        while not reader.done:
            with waiting([self] * follow):
                entries = reader.read()
            yield from entries

    async def stream_async(
        self, name: str, cursor: int = 0, *, follow: bool = True
    ) -> AsyncIterator[history.StreamEntry]:
        """The asynchronous form of `stream`."""
        reader = history.StreamReader(self, name, cursor, follow)
        while not reader.done:
            with waiting([self] * follow):
                entries = await _threads.call(reader.read)
            for entry in entries:
                yield entry

    def close_batch(self, size: int) -> None:
        """Say how many members the batch of this final task has."""
        self._post(":closeBatch", size=size)

    def rerun(self, *, from_step: str = "") -> Handle[R]:
        """Add a copy of a completed task that `keep_completed` has kept, with the steps before `from_step`."""
        step = {"fromStep": from_step} if from_step else {}
        return Handle(self._app, self.queue, self._post(":rerun", newId=new_id(), **step)["id"], self.key, self._codec)

    def explain(self) -> dict[str, Any]:
        """Return why the task waits and when it will start, as the HTTP API describes it."""
        return self._post(":explain")

    def _path(self, rest: str) -> str:
        return self._app.client.transport.path(self.queue, f"/tasks/{quote(self.id, safe='')}{rest}")

    def _post(self, action: str, **fields: object) -> dict[str, Any]:
        return self._app.client.transport.json("POST", self._path(action), {"key": self.key, **fields})

    def _awaited(self, seen: _wire.Progress | None = None) -> Awaited:
        return Awaited(self.id, self.key, seen.updated_at if seen else None)

    def _decoded(self, item: _wire.Item) -> _wire.Item:
        if item.task and item.done:
            item.task = _views.task(self._app._codecs, item.task)
        return item

    async def _value_async(self, item: _wire.Item) -> R:
        codecs = self._app._codecs
        if codecs and item.task and not (codecs.decodes_inline(item.task) and codecs.decodes_inline(item.task.result)):
            return self._value(await _threads.call(lambda: self._decoded(item)))
        return self._value(self._decoded(item))

    def _value(self, item: _wire.Item) -> R:
        task = item.task
        if task is None or not item.done:
            state = f"is still {task.state}" if task else "has not ended"
            advice = f"see `switchyard explain {self.queue} {self.id}`"
            if task and task.last_error:
                advice = f"its last error: {task.error_headline or task.last_error}"
            elif self._app.client.override:
                advice = "in a test, call yard.drain() first"
            elif task is None and _outbox.is_marked(self.id):
                advice = "if its transaction has committed, see `switchyard outbox status`"
            raise TimeoutError(f"task {self.id} {state}; {advice}")
        if task.state != "completed":
            raise TaskFailed(task)
        if task.result_state == "RESULT_STATE_EXPIRED":
            raise ResultUnavailable(f"task {self.id} is completed, but its result has expired; raise keep_result")
        if task.result_state == "RESULT_STATE_WITHHELD":
            raise ResultUnavailable(f"task {self.id} is completed, but reading its result needs the right `payloads`")
        if not self._app._codecs:
            _envelope.warn_if_encoded(task.result, "a result")
        if self._codec is None:
            return cast(R, task.result.decode() if task.result else None)
        try:
            return cast(R, self._codec.decode(task.result.data() if task.result else b"null"))
        except Mismatch as error:
            problem = error.text(self._app._codecs)
            raise ResultUnavailable(f"task {self.id} is completed, but its result does not fit: {problem}") from None


def _encode(what: str, name: str, value: object, redact: bool) -> _wire.Value:
    try:
        data = dump(value)
        if loss := _values.loss(value, msgspec.json.decode(data), "$", "numbers"):
            raise ValueError(loss)
    except (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError) as error:
        problem = "its value cannot be written as JSON" if redact else error
        raise InvalidArguments(f'{what} "{name}": {problem}') from None
    _changes.warn_of_lost_numbers(f"a {what}", value, data)
    return _wire.Value(msgspec.Raw(data))


def waiting(handles: Sequence[Handle[Any]]) -> contextlib.AbstractContextManager[None]:
    """Tell the worker if one of its handlers waits, since it may have to run these tasks."""
    if (job := current.get(None)) and not all(handle._has_ended for handle in handles):
        return job._host.waiting(job, handles)
    return contextlib.nullcontext()


def until(timeout: float | timedelta | None) -> float:
    if timeout is None:
        return math.inf
    return time.monotonic() + (timeout.total_seconds() if isinstance(timeout, timedelta) else timeout)
