"""The step that calls a function."""

import contextvars
import functools
import inspect
import threading
import time
from collections.abc import Callable
from concurrent import futures
from typing import Any
lazy import asyncio

import msgspec

from .. import _features, _threads, _wire, options
from .._codec import Codec, Mismatch
from .._describe import error_parts
from .._running import current, inside, step_timed_out
from ..errors import InvalidEnvelope, NotRetryable, RetryAfter, Snooze, StepFailed, ValueUnavailable
from ..job import Job
from . import _failures, _types
from ._journal import RUN, Journal, misuse
from ._step import Step

# Their values skip inspect.isawaitable, which is slow to say no.
_PLAIN = {type(None), bool, int, float, str, list, dict}


class Function(Step[Any]):
    type = RUN

    def __init__(self, job: Job, name: str, fn: Any, args: Any, kwargs: Any) -> None:
        super().__init__(job, name)
        self._fn = fn
        self._args = args
        self._kwargs = kwargs
        self._codec: Codec | None = None
        self._has_returned = False

    async def perform(self, blocking: bool) -> _wire.Record:
        job = self.job
        codec = self._find_codec()
        record = _wire.Record()
        start = time.monotonic()
        self.cause = None
        self.running = True
        step_token = inside.set(self)
        job_token = current.set(job)  # A thread of the handler's has no job yet.
        try:
            value = await self._call(blocking)
        finally:
            self.running = False
            inside.reset(step_token)
            current.reset(job_token)
            if self.limit_reached:  # Whatever the function has made of it is neither a value nor a failure.
                raise self.limit_reached
        if job._streams:  # A step that is recorded does not write again.
            await job._streams.flush(blocking)
        record.elapsed = _wire.duration(time.monotonic() - start)
        if self.misuse:
            raise self.misuse
        if job._noticed or self.cause is not None:  # The function may have ended early.
            job.raise_if_cancelled()
        if self.cause is None:
            record.value = self._encode(codec, value)
            self._has_returned = True
        else:
            record.error = error_parts(self.cause)
            record.not_retryable = isinstance(self.cause, NotRetryable)
        return record

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        return _types.decode(self.job, entry, self._find_codec(), is_own=self._has_returned)

    async def _call(self, blocking: bool) -> object:
        """Return the value, or set `cause`: a coroutine cannot raise every exception."""
        try:
            value = self._fn(*self._args, **self._kwargs)
            if blocking or type(value) in _PLAIN:
                return value
            return await value if inspect.isawaitable(value) else value
        except Exception as error:
            self._fail(error)
            return None

    def _fail(self, error: Exception) -> None:
        if isinstance(error, Snooze | MemoryError | ValueUnavailable | InvalidEnvelope):
            raise error
        self.cause = error

    def _find_codec(self) -> Codec:
        self._codec = self._codec or _types.of_function(self.name, self._fn, self.job._app.strict)
        return self._codec

    def _encode(self, codec: Codec, value: object) -> _wire.Value:
        if inspect.iscoroutine(value):
            value.close()
            raise misuse(self.name, "its function returns a coroutine; use `await steps.run_async(...)`")
        try:
            return _wire.Value(msgspec.Raw(codec.encode(value)))
        except Mismatch as error:
            self.unrecorded = True
            raise misuse(self.name, f"its value: {error.text(self.job._app._codecs)}") from None


class FunctionWithOptions(Function):
    feature = _features.PARALLEL_WAITS
    own_attempts = True

    def __init__(self, job: Job, name: str, fn: Any, args: Any, kwargs: Any, fields: dict[str, Any]) -> None:
        super().__init__(job, name, fn, args, kwargs)
        self._fields = fields
        self._timed_out = threading.Event()

    async def perform(self, blocking: bool) -> _wire.Record:
        record = await super().perform(blocking)
        if self.cause is not None and record.error:
            if self._timed_out.is_set():
                record.error.type = "Timeout"
            _failures.add_classes(record.error, self.cause)
        record.attempt = self.attempt
        record.max_attempts = self._fields.get("max_attempts") or self.job.max_attempts
        record.retry = self._fields.get("retry")
        if isinstance(self.cause, RetryAfter) and not record.not_retryable:
            record.retry = options.retry(options.Retry(self.cause.delay, self.cause.delay, jitter=0))
        return record

    def failure(self, entry: _wire.Step) -> StepFailed:
        return self.as_called(_failures.matching(self.job._app, entry))

    async def _call(self, blocking: bool) -> object:
        timeout = _wire.seconds(self._fields.get("timeout"))
        if timeout is None:
            return await super()._call(blocking)
        self._timed_out = threading.Event()
        token = step_timed_out.set(self._timed_out)
        fn = functools.partial(self._fn, *self._args, **self._kwargs)
        try:
            return self._call_within(fn, timeout) if blocking else await self._await_within(fn, timeout)
        except Exception as error:
            self._fail(error)
            return None
        finally:
            step_timed_out.reset(token)

    def _call_within(self, fn: Callable[[], object], timeout: float) -> object:
        result = _in_thread(fn)
        if not futures.wait([result], timeout).done:
            raise self._time_out(timeout)
        return result.result()

    async def _await_within(self, fn: Callable[[], object], timeout: float) -> object:
        try:
            async with asyncio.timeout(timeout) as limit:
                value = fn() if inspect.iscoroutinefunction(fn) else await asyncio.wrap_future(_in_thread(fn))
                return await value if inspect.isawaitable(value) else value
        except TimeoutError:
            if limit.expired():
                raise self._time_out(timeout) from None
            raise

    def _time_out(self, timeout: float) -> TimeoutError:
        self._timed_out.set()
        return TimeoutError(f"took longer than its timeout of {timeout:g}s")


def _in_thread(fn: Callable[[], object]) -> futures.Future[object]:
    """The thread is a new one, since it may have to be left behind."""
    result: futures.Future[object] = futures.Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(_threads.with_cleanup(fn))
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=contextvars.copy_context().run, args=(run,), name="switchyard-step", daemon=True).start()
    return result
