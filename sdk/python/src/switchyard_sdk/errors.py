"""The exceptions that callers catch, and those that handlers raise."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal
lazy from email.utils import parsedate_to_datetime

if TYPE_CHECKING:
    from ._wire import Step, TaskInfo
    from .app import App
    from .handle import Handle

CancelReason = Literal["cancelled", "timeout", "lease_lost", "shutdown"]


class SwitchyardError(Exception):
    """The base of all errors that calls of this package raise."""

    def __reduce__(self) -> tuple[Any, ...]:
        # Test runners and process pools copy exceptions, and the default would call __init__ with the message alone.
        return Exception.__new__, (type(self),), {**self.__dict__, "args": self.args}


class InvalidArguments(SwitchyardError, TypeError, ValueError):
    """Arguments or options do not fit their types. Nothing was sent."""


class ServerError(SwitchyardError):
    """The server has refused a request. `reason` is stable, such as "QUEUE_FULL"; the message is for people."""

    def __init__(
        self, reason: str, message: str, metadata: Mapping[str, str] | None = None, retry_after: float | None = None
    ) -> None:
        super().__init__(f"{message} ({reason})")
        self.reason = reason
        self.message = message
        self.metadata = dict(metadata or {})
        self.retry_after = retry_after


class Unavailable(ServerError):
    """No server has answered in time. The request may have taken effect, so repeat an add with its `task_id`."""

    task_id: str | None = None

    def __init__(self, message: str) -> None:
        super().__init__("UNAVAILABLE", message)


class ServerTooOld(ServerError):
    """The server lacks a feature that the request needs."""


class BatchError(SwitchyardError):
    """Some tasks of `add_many` were not added. `results` has a handle or an error for each, in order."""

    def __init__(self, results: Sequence[Handle[Any] | ServerError]) -> None:
        errors = [r for r in results if isinstance(r, ServerError)]
        super().__init__(f"{len(errors)} of {len(results)} tasks have an error; the first: {errors[0]}")
        self.results = list(results)


class TaskFailed(SwitchyardError):
    """The task is dead, cancelled or expired. `type`, `message`, `stack` and `details` describe its last error."""

    def __init__(self, info: TaskInfo) -> None:
        parts = info.error_parts
        self.info = info
        self.state = "dead" if info.death else info.state
        self.type = parts.type if parts else ""
        self.message = parts.message if parts and parts.message else info.error_headline or info.last_error
        self.stack = parts.stack if parts else ""
        self.details: Any = parts.details.decode() if parts and parts.details else None
        super().__init__(": ".join(filter(None, [f"task {info.id} is {self.state}", self.type, self.message])))
        if self.stack:
            self.add_note(f"In the worker:\n{self.stack.rstrip()}")


class ResultUnavailable(SwitchyardError):
    """The task is completed, but its result has expired, is withheld, or does not fit the return type."""


class _Forgotten(ResultUnavailable, ServerError):
    """The server cannot tell a task that has ended long ago from one that never existed."""


class NotRetryable(Exception):
    """Raise this in a handler to make its task dead at once. Callers see `type` and the JSON value `details`.

    Without a `type`, `raise NotRetryable from error` reports the type of `error`, and by default its message.
    """

    def __init__(self, message: str = "", *, type: str = "", details: object = None) -> None:
        super().__init__(message)
        self.type = type
        self.details = details


class ValueUnavailable(SwitchyardError):
    """A value cannot be encoded or decoded now: a key or a codec is missing, or a store has failed."""

    # They decide whether a worker may release a task that is in its last attempt.
    _reading = False
    _before_handler = False
    _missing = False
    """The store works, and does not have the value."""


class InvalidEnvelope(SwitchyardError, NotRetryable):
    """A stored value is damaged or forged, or lacks a required codec. No retry can help."""

    def __init__(self, message: str = "") -> None:
        super().__init__(message, type="InvalidEnvelope")


class KeyDestroyed(InvalidEnvelope):
    """The key of a value is gone for good. It makes a task dead."""

    def __init__(self, message: str = "") -> None:
        super().__init__(message)
        self.type = "KeyDestroyed"


class _ValueTooLarge(InvalidArguments):
    """A value is too large even to be offloaded."""


class StepFailed(SwitchyardError, NotRetryable):
    """A step has failed for good. Unless the handler catches this, its task is dead.

    `type`, `message`, `stack` and `details` describe the recorded error. `child` is the task that it came from, if any.
    """

    def __init__(self, app: App, entry: Step) -> None:
        error = entry.error
        ref = entry.task
        self.step = self._entry_name = entry.name
        self.message, self.stack = (error.message, error.stack) if error else ("", "")
        self.child = app.handle(ref.queue, ref.id, ref.key) if ref else None
        super().__init__(f'step "{self.step}": {self.message}', type=error.type if error else "")
        self._details = error.details if error else None
        self.details: Any = self._details.decode() if self._details else None

    def __reduce__(self) -> tuple[Any, ...]:
        make, args, state = super().__reduce__()
        return make, args, state | {"child": None}  # Its app cannot be copied.


class InvalidStep(SwitchyardError):
    """A recorded step does not fit the code. The attempt fails, since another version may understand it."""


class Suspended(BaseException):
    """Ends a run at a wait between steps. It is no failure, and catching it changes nothing."""


class _LimitReached(Suspended):
    """Ends a run in `take_cost`, so that the task waits for its limit on the server."""


class RetryAfter(Exception):
    """Raise this in a handler to fail the attempt and choose when the next one starts.

    Here, as in `Snooze` and the holds, `delay` can be the HTTP header Retry-After, with seconds or a date.
    """

    def __init__(
        self, delay: float | timedelta | str, message: str = "", *, type: str = "", details: object = None
    ) -> None:
        super().__init__(message)
        self.delay = _seconds(delay)
        self.type = type
        self.details = details


class Snooze(Exception):
    """Raise this in a handler to run its task again later, without using an attempt."""

    def __init__(self, delay: float | timedelta | str) -> None:
        super().__init__(delay)
        self.delay = _seconds(delay)


class _Hold(Snooze):
    def __init__(self, delay: float | timedelta | str | None) -> None:
        try:
            super().__init__("" if delay is None else delay)
        except InvalidArguments, ValueError:
            if not isinstance(delay, str | None):
                raise
            super().__init__(30)  # The service's mistake must not cost an attempt.


class HoldQueue(_Hold):
    """Like Snooze, and also keeps all workers from getting tasks of the queue meanwhile, but for a day at most."""


class HoldLimit(_Hold):
    """Like HoldQueue, for all queues that share the limit of the task's queue. A queue without one is held itself."""


class HoldFairnessKey(_Hold):
    """Like HoldQueue, for the tasks with the same `fairness_key`."""


class Cancelled(BaseException):
    """Stops a handler. Like `asyncio.CancelledError`, it passes through `except Exception`."""

    def __init__(self, reason: CancelReason) -> None:
        super().__init__(reason)
        self.reason = reason


def _seconds(delay: float | timedelta | str) -> float:
    try:
        seconds = delay.total_seconds() if isinstance(delay, timedelta) else float(delay)
    except TypeError, ValueError:
        try:
            at = parsedate_to_datetime(str(delay))
        except ValueError, OverflowError:
            raise InvalidArguments(f"the delay must be seconds, a timedelta or an HTTP date, not {delay!r}") from None
        seconds = (at.replace(tzinfo=at.tzinfo or UTC) - datetime.now(UTC)).total_seconds()
    if not seconds < 366 * 86400:
        raise ValueError(f"the delay must be at most a year, not {delay}")
    return max(seconds, 0)
