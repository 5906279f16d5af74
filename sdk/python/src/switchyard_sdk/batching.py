"""Batch handlers: functions that get several tasks in one call."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Generic, TypeVar

from . import _wire
from ._json import _annotations
from .errors import InvalidArguments, RetryAfter, Snooze
from .job import Job
from .options import Duration

# A type parameter would be inferred as invariant, because `payload` can be assigned.
T_co = TypeVar("T_co", covariant=True)

MAX_SIZE = 1000


class BatchItem(Generic[T_co]):  # noqa: UP046
    """One task in the call of a batch handler. Items can be the keys of a dict, and no two are equal."""

    __slots__ = ("job", "payload")

    def __init__(self, payload: T_co, job: Job) -> None:
        self.payload = payload
        self.job = job

    def __repr__(self) -> str:
        return f"<BatchItem of {self.job!r}>"


@dataclass(frozen=True)
class Batching:
    fn: Callable[..., Any]
    size: int
    wait: float
    retry_singly: bool
    one_request: bool = False
    payload_of: Callable[..., Any] = lambda payload: payload
    """Takes the arguments of one task."""


def declare(fn: Callable[..., Any], size: int, wait: Duration, retry_singly: bool, one_request: bool) -> Batching:
    seconds = wait.total_seconds() if isinstance(wait, timedelta) else wait
    if type(size) is not int or not 1 <= size <= MAX_SIZE:
        raise InvalidArguments(f"the `size` of a batch must be from 1 to {MAX_SIZE}, not {size!r}")
    if not isinstance(seconds, int | float) or not 0 <= seconds < float("inf"):
        raise InvalidArguments(f"the `wait` of a batch must be 0 or more seconds, not {wait!r}")
    if not isinstance(retry_singly, bool):
        raise InvalidArguments(f"`retry_singly` must be True or False, not {retry_singly!r}")
    if not isinstance(one_request, bool):
        raise InvalidArguments(f"`one_request` must be True or False, not {one_request!r}")
    if one_request and retry_singly:
        raise InvalidArguments("`one_request` excludes `retry_singly`, whose further calls the limit would not count")
    try:
        _annotations.signature(fn).bind(())
    except TypeError:
        raise InvalidArguments("a batch handler is a function with one parameter, for its items") from None
    return Batching(fn, size, float(seconds), retry_singly, one_request)


def runs_singly(task: _wire.Leased) -> bool:
    """A task in its last retry must not die of another task in its batch. But a server's batch stays whole."""
    return task.batch is None and 1 < task.attempt == task.max_attempts


def may_be_of_one_item(error: BaseException) -> bool:
    """Report whether a call has failed, and has neither been stopped nor asked to wait."""
    return isinstance(error, Exception) and not isinstance(error, Snooze | RetryAfter | MemoryError)


def results(items: Sequence[BatchItem[Any]], returned: object) -> Sequence[object]:
    """Return a value or an exception for each item. Raise if it is unclear which belongs to which."""
    if returned is None:
        return [None] * len(items)
    subject = f"the batch handler {items[0].job.kind} has returned"
    if isinstance(returned, Mapping):
        if returned.keys() - set(items):
            raise TypeError(f"{subject} a dict with a key that is not one of its items")
        return [returned.get(item) for item in items]
    if not isinstance(returned, list | tuple):
        if inspect.iscoroutine(returned):
            returned.close()
        raise TypeError(f"{subject} {type(returned).__name__}; return None, a list, or a dict by item")
    if len(returned) != len(items):
        raise ValueError(f"{subject} {len(returned)} results for {len(items)} items")
    return returned


def call_with_one(fn: Callable[..., Any], item: BatchItem[Any]) -> Any:
    """Call a batch handler directly. For a coroutine function, return a coroutine."""

    def unpack(returned: object) -> object:
        [result] = results([item], returned)
        if isinstance(result, BaseException):
            raise result
        return result

    async def call_async() -> object:
        return unpack(await fn((item,)))

    return call_async() if inspect.iscoroutinefunction(fn) else unpack(fn((item,)))
