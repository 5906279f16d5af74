"""Batch handlers for Django's `@task`."""

import dataclasses
import inspect
from collections.abc import Callable, Sequence
from typing import Any

from asgiref.sync import async_to_sync

from .. import _direct, batching
from .._ids import new_id
from ..app import App
from ..batching import Batching, BatchItem
from ..errors import InvalidArguments
from ..options import Duration

# By the function that Django sees, which takes one payload.
_declared: dict[Callable[..., Any], Batching] = {}


def batched[T](
    *, size: int = 100, wait: Duration = 0.1, retry_singly: bool = False, one_request: bool = False
) -> Callable[[Callable[[Sequence[BatchItem[T]]], object]], Callable[[T], Any]]:
    """Put this below `@task` to make its function a batch handler, as with `App.batch_task`.

    Tasks have one attempt by default, so set `retry_singly` to keep one bad task from killing its batch.
    `enqueue` takes the payload of one task. Other backends call the function with one item at a time.
    """

    def decorate(fn: Callable[..., Any]) -> Callable[[T], Any]:
        if not inspect.isfunction(fn):
            raise InvalidArguments("@batched() needs a function, so put it below @task")

        def call(items: Sequence[BatchItem[T]]) -> object:
            return async_to_sync(fn)(items) if inspect.iscoroutinefunction(fn) else fn(items)

        def single(payload: T, /) -> Any:
            job = _direct.new_job(App(), f"{fn.__module__}.{fn.__qualname__}", "default", new_id())
            return batching.call_with_one(call, BatchItem(payload, job))

        # functools.wraps would give it the signature of `fn` too.
        for name in "__module__", "__name__", "__qualname__", "__doc__":
            setattr(single, name, getattr(fn, name))
        _declared[single] = dataclasses.replace(batching.declare(fn, size, wait, retry_singly, one_request), fn=call)
        return single

    return decorate


def find(fn: Callable[..., Any]) -> Batching | None:
    if fn not in _declared and inspect.unwrap(fn) in _declared:
        raise InvalidArguments(f"{fn.__qualname__}: put @batched() directly below @task, above other decorators")
    return _declared.get(fn)
