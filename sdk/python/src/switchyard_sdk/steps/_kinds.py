"""What each type of step records, and what it returns."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import msgspec

from .. import _wire, options
from .._codec import Codec, Mismatch
from ..errors import NotRetryable, Snooze, StepFailed, Suspended
from ..handle import Handle
from ..job import current
from ..task import Prepared
from ..worker.describe import error_parts
from . import _types
from ._journal import ADD, COMPLETED, FAILED, GATHER, RECEIVE, RUN, SLEEP, misfit, misuse
from ._run import Call, Run, inside

_NOT_FOR_CHILDREN = {"id", "unique", "after", "batch", "batch_size"}


async def function(run: Run, blocking: bool, name: str, fn: Any, args: Any, kwargs: Any) -> Any:
    job = run.job
    codec: Codec | None = None

    async def perform(call: Call) -> _wire.Step:
        nonlocal codec
        codec = _types.of_function(name, fn, job._app.strict)
        record, start = _wire.Record(), time.monotonic()
        step_token, job_token = inside.set(call), current.set(job)  # A thread of the handler's has no job yet.
        try:
            value = fn(*args, **kwargs)
            if not blocking and inspect.isawaitable(value):
                value = await value
        except (Snooze, MemoryError):
            raise
        except Exception as error:
            job.raise_if_cancelled()
            call.cause, record.error, record.not_retryable = error, error_parts(error), isinstance(error, NotRetryable)
        finally:
            inside.reset(step_token)
            current.reset(job_token)
        record.elapsed = _wire.duration(time.monotonic() - start)
        if call.misuse:
            raise call.misuse
        if job._noticed:  # The function may have returned early.
            job.raise_if_cancelled()
        if call.cause is None:
            record.value = _encode(name, codec, value)
        return await run.record(call, record) or _wire.Step(name, RUN, COMPLETED, record.value)

    def result(entry: _wire.Step) -> Any:
        return _types.decode(entry, codec or _types.of_function(name, fn, job._app.strict))

    return await run.step(Call(run, name, RUN, blocking), perform, result)


async def sleep(run: Run, blocking: bool, name: str, length: Any, rule: options.Rule = options.delay) -> None:
    await run.step(
        Call(run, name, SLEEP, blocking),
        lambda call: _send(call, _wire.Record(wait=_checked(name, rule, length))),
        lambda _: None,
    )


def time_until(moment: object) -> str:
    return options.delay(options.moment(moment) - datetime.now(UTC))


async def receive(run: Run, blocking: bool, name: str, signals: Iterable[str], timeout: Any) -> tuple[str, Any] | None:
    types = signals if isinstance(signals, Mapping) else {}

    async def perform(call: Call) -> _wire.Step:
        names = _checked(name, _signal_names, signals)
        for annotation in types.values():  # A bad one must not fail only after the wait.
            _types.of_type(name, annotation)
        return await _send(call, _wire.Record(wait=_timeout(name, timeout), signals=names))

    def result(entry: _wire.Step) -> tuple[str, Any] | None:
        if not entry.signal:
            return None
        if (annotation := types.get(entry.signal, Any)) is Any:
            return entry.signal, entry.value and entry.value.decode()
        return entry.signal, _types.decode(entry, _types.of_type(name, annotation))

    return await run.step(Call(run, name, RECEIVE, blocking), perform, result)


async def gather(
    run: Run, blocking: bool, name: str, children: list[Prepared[Any]], timeout: Any, return_exceptions: bool
) -> list[Any]:
    async def perform(call: Call) -> _wire.Step:
        record = _wire.Record(wait=_timeout(name, timeout), ignore_failures=bool(return_exceptions))
        entry = await _send(call, record, children)
        if entry.state == COMPLETED and children and name not in run.journal.children:
            raise Suspended(name)  # The next lease has their results.
        return entry

    def outcome(child: Prepared[Any], entry: _wire.Step) -> Any:
        if entry.state != FAILED:
            return _types.decode(entry, child.task.signature.codecs[1])
        if return_exceptions:
            return StepFailed(run.job._app, entry)
        raise StepFailed(run.job._app, entry)

    def result(_: _wire.Step) -> list[Any]:
        entries = run.journal.children.get(name, [])
        if len(entries) != len(children):
            raise misfit(name, f"it had {len(entries)} children, and now has {len(children)}")
        return [outcome(child, entry) for child, entry in zip(children, entries, strict=True)]

    return await run.step(Call(run, name, GATHER, blocking), perform, result)


async def add(run: Run, blocking: bool, name: str, child: Prepared[Any]) -> Handle[Any]:
    def result(entry: _wire.Step) -> Handle[Any]:
        if not (ref := entry.task):
            raise misfit(name, "its record names no task")
        return Handle(run.job._app, ref.queue, ref.id, ref.key, child.task.signature.codecs[1])

    return await run.step(Call(run, name, ADD, blocking), lambda call: _send(call, _wire.Record(), [child]), result)


async def _send(call: Call, record: _wire.Record, children: Sequence[Prepared[Any]] = ()) -> _wire.Step:
    for child in children:
        if not isinstance(child, Prepared):
            raise misuse(call.name, f"expected what task.prepare(...) returns, got {type(child).__name__}")
        if child.task.sticky_worker or child.task.fields.keys() & _NOT_FOR_CHILDREN:
            raise misuse(call.name, "a child cannot have `id`, `unique`, `after`, `sticky_worker` or a batch")
        if not isinstance(child.task.transaction, str | None):  # That of Django is a default for all tasks.
            raise misuse(call.name, "a child is added with its step, so it cannot have a `transaction`")
    if call.type != ADD:
        await call.run.take_turn(call)
    if entry := await call.run.record(call, record, children):
        return entry
    raise misfit(call.name, "the server has not said what became of it")


def _encode(name: str, codec: Codec, value: object) -> _wire.Value:
    if inspect.iscoroutine(value):
        value.close()
        raise misuse(name, "its function returns a coroutine; use `await steps.run_async(...)`")
    try:
        return _wire.Value(msgspec.Raw(codec.encode(value)))
    except Mismatch as error:
        raise misuse(name, f"its value: {error}") from None


def _signal_names(signals: Iterable[str]) -> list[str]:
    if isinstance(signals, str) or not (names := [options.text(signal) for signal in signals]):
        raise ValueError("expected a list with the name of at least one signal")
    return names


def _timeout(name: str, timeout: object) -> Any:
    return None if timeout is None else _checked(name, options.delay, timeout)


def _checked(name: str, rule: Callable[[Any], Any], value: object) -> Any:
    try:
        return rule(value)
    except (TypeError, ValueError, OverflowError) as error:
        raise misuse(name, error) from None
