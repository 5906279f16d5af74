"""What a running handler knows of its task."""

from __future__ import annotations

import logging
import math
import threading
import time
import warnings
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from typing import TYPE_CHECKING, Any, Protocol, overload

import msgspec

from . import _costs, _parents, _task_log, _threads, _wire
from ._codec import Codec, Mismatch, dump
from ._encoded import _envelope, _info, _job_values
from ._json import _changes
from ._running import current, step_timed_out
from ._stream_sender import StreamSender
from .errors import Cancelled, CancelReason, InvalidArguments, NotRetryable, ServerError, _LimitReached
from .failed import FailedTask, failed_task
from .handle import Handle
from .streams import Stream

if TYPE_CHECKING:
    from .app import App
    from .steps import Steps
    from .steps._tasks import Tasks


_making_steps = threading.Lock()


def current_job() -> Job:
    """Return the job whose handler is running."""
    try:
        return current.get()
    except LookupError:
        advice = "current_job() needs a worker, yard.drain(), or a strict App; in a batch handler, use item.job"
        raise LookupError(f"no job is running: {advice}") from None


class Host(Protocol):
    """What runs a job."""

    def stop_reason(self, job: Job) -> CancelReason | None: ...

    def progress(self, job: Job, progress: _wire.Progress) -> None: ...

    def waiting(self, job: Job, handles: Sequence[Handle[Any]]) -> AbstractContextManager[None]:
        """Surround a wait for other tasks."""

    def save_checkpoint(self, job: Job, value: _wire.Value) -> None: ...


class Job:
    """One attempt at a task."""

    __slots__ = (
        "__weakref__",
        "_app",
        "_decoded",
        "_exception",
        "_headers",
        "_host",
        "_limit_reached",
        "_noticed",
        "_returned",
        "_slot",
        "_started",
        "_steps",
        "_streams",
        "_task",
        "_tasks",
        "_tenant",
        "_thread",
        "queue",
    )

    def __init__(self, app: App, host: Host, queue: str, task: _wire.Leased, slot: int = 0) -> None:
        self._app = app
        self._host = host
        self._task = task
        self._slot = slot
        self._noticed = False
        self._limit_reached: _LimitReached | None = None
        self._decoded = False
        self._tenant = ""
        self._exception: BaseException | None = None
        self._headers: dict[str, str] | None = None
        self._steps: Steps | None = None
        self._streams: StreamSender | None = None
        self._returned = False
        self._started = time.monotonic()
        self._thread: threading.Thread | None = None
        self._tasks: Tasks | None = None
        self.queue = queue

    def __repr__(self) -> str:
        return f"<Job {self.kind} {self.queue}/{self.id}, attempt {self.attempt}>"

    @property
    def id(self) -> str:
        """The task's ID, which is the same in every attempt."""
        return self._task.id

    @property
    def kind(self) -> str:
        """The task's kind, which selects its handler."""
        return self._task.kind

    @property
    def key(self) -> str:
        """The task's key, or an empty string."""
        return self._task.key

    @property
    def fairness_key(self) -> str:
        """The task's fairness key, or an empty string."""
        return self._task.fairness_key

    @property
    def priority(self) -> int:
        """The task's priority."""
        return self._task.priority

    @property
    def attempt(self) -> int:
        """It starts at 1, and again after each step that succeeds or has failed for good."""
        return self._task.attempt

    @property
    def max_attempts(self) -> int:
        """-1 if there is no limit."""
        return self._task.max_attempts

    @property
    def headers(self) -> dict[str, str]:
        """The task's headers."""
        if self._headers is None:
            self._headers = _wire.visible(self._task.headers)
        return self._headers

    @property
    def added_at(self) -> datetime | None:
        """When the task was added."""
        return self._task.added_at

    @property
    def last_error(self) -> str:
        """The error of the previous attempt."""
        return self._task.last_error

    @property
    def fire_time(self) -> datetime | None:
        """The time for which a schedule has added the task."""
        written = self.headers.get("switchyard-fire-time")
        return datetime.fromisoformat(written) if written else None

    @property
    def parents(self) -> Sequence[Handle[Any]]:
        """The tasks in `after`. Their results are kept until this task has ended."""
        return _parents.handles(self._app, self.queue, self._task)

    @property
    def failed(self) -> FailedTask:
        """In a failure handler, the task that has failed."""
        return failed_task(self._task, self._app._codecs)

    @property
    def steps(self) -> Steps:
        """Durable steps, waits and children."""
        if self._steps is None:
            task = self._app.tasks.get(self.kind)
            if task and task._batching:
                raise NotRetryable(f"{self.kind} has a batch handler, which cannot have steps", type="InvalidStep")
            with _making_steps:
                self._steps = self._steps or self._app._new_steps(self)
        return self._steps

    def log(self, text: object, *, level: int = logging.INFO) -> None:
        """Write to the task's log, if the worker keeps logs, and to the logger `switchyard.task`.

        With `encode_logs_and_errors`, it writes only to the task's log.
        """
        if not isinstance(level, int):
            raise InvalidArguments(f"the level must be one of `logging`, such as logging.WARNING, not {level!r}")
        _task_log.write(self, str(text), level)

    def stream(self, name: str) -> Stream:
        """Return the task's stream of that name. A task can have 16, each of which keeps about its last 4 MiB."""
        stream = Stream(self, name)
        task = self._app.tasks.get(self.kind)
        if task and task._batching:
            raise NotRetryable(f"{self.kind} has a batch handler, which cannot have streams", type="InvalidStep")
        if self._returned:
            raise InvalidArguments("cannot write to a stream after its handler has returned")
        if self._streams is None and self._task.lease_token:
            with _making_steps:
                self._streams = self._streams or StreamSender(self)
        return stream

    @property
    def cancelled(self) -> CancelReason | None:
        """Why the handler should stop, if it should. A handler that has seen a reason does not complete its task."""
        if (timed_out := step_timed_out.get()) and timed_out.is_set():
            return "timeout"  # That of a step, after which the task goes on.
        reason = self._host.stop_reason(self)
        self._noticed |= reason is not None
        return reason

    def raise_if_cancelled(self) -> None:
        """Raises `Cancelled` if `cancelled` is set."""
        if reason := self.cancelled:
            raise Cancelled(reason)

    def sleep(self, seconds: float) -> None:
        """Like time.sleep, but raise Cancelled as soon as the handler should stop."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.raise_if_cancelled()
            time.sleep(min(left, 0.05))

    def progress(self, fraction: float | None = None, text: str = "") -> None:
        """Tell callers and the console how far the attempt has come, from 0 to 1. This never waits."""
        if fraction is not None:
            if fraction >= 2:  # Raising would fail a task for its display.
                warnings.warn("progress goes from 0 to 1, not in percent", stacklevel=2)
            fraction = None if math.isnan(fraction) else min(max(float(fraction), 0), 1)
        self._host.progress(self, _wire.Progress(fraction, str(text)[:1024].encode(errors="replace").decode()))

    @overload
    def checkpoint(self) -> Any: ...
    @overload
    def checkpoint[T](self, type: type[T]) -> T | None: ...
    def checkpoint(self, type: Any = Any) -> Any:
        """Return the last checkpoint of any attempt, or None."""
        saved = self._task.checkpoint
        if saved is None:
            return None
        if not self._app._codecs:
            _envelope.warn_if_encoded(saved, f"the checkpoint of {self.kind}")
        try:
            return saved.decode() if type is Any else Codec(type).decode(saved.data())
        except Mismatch as error:
            raise Mismatch(error.text(self._app._codecs)) from None

    def save_checkpoint(self, value: object) -> None:
        """Store a JSON value for later attempts. It is on disk when this returns."""
        data = dump(value)
        _changes.warn_of_lost_numbers(f"the checkpoint of {self.kind}", value, data)
        saved = _wire.Value(msgspec.Raw(data))
        stored = saved
        if codecs := _job_values.codecs_of(self):
            info = _job_values.info_of(self, _info.CHECKPOINT)
            stored = _wire.Value(_job_values.encode(codecs, self, saved.json, info, self.sleep))
        self._host.save_checkpoint(self, stored)
        self._task.checkpoint = saved

    async def save_checkpoint_async(self, value: object) -> None:
        """The asynchronous form of `save_checkpoint`."""
        await _threads.call(lambda: self.save_checkpoint(value))

    def take_cost(self, cost: Mapping[str, float] | None = None, /, **rates: float) -> None:
        """Wait until the queue's limit has room for a further call. A rate that is not named counts 1.

        If that would take more than 5 s, it raises `Suspended`. The task then waits on the server without using an
        attempt, and its handler starts again. Catching the exception changes nothing.
        """
        if not _costs.take(self, _costs.checked(cost, rates)):
            raise _costs.give_way(self)

    async def take_cost_async(self, cost: Mapping[str, float] | None = None, /, **rates: float) -> None:
        """The asynchronous form of `take_cost`."""
        checked = _costs.checked(cost, rates)
        if not await _threads.call(lambda: _costs.take(self, checked)):
            raise _costs.give_way(self)

    def correct_cost(self, cost: Mapping[str, float] | None = None, /, **rates: float) -> None:
        """Say what the last call has really cost: that of the last `take_cost`, or else the task's own.

        Rates that are not named stay as they were. If the server cannot be reached, this only logs a warning.
        """
        _costs.correct(self, _costs.checked(cost, rates))

    async def correct_cost_async(self, cost: Mapping[str, float] | None = None, /, **rates: float) -> None:
        """The asynchronous form of `correct_cost`."""
        await _threads.call(lambda: self.correct_cost(cost, **rates))


def send_checkpoint(job: Job, value: _wire.Value) -> None:
    from ._transport._http import retryable_soon

    transport = job._app.client.transport
    [answer] = transport.batch(
        transport.path(job.queue, "/tasks:progress"),
        [{"leaseToken": job._task.lease_token, "checkpoint": value}],
        lambda reports: _wire.encode({"reports": reports}),
        repeats=retryable_soon,
    )
    if isinstance(answer, ServerError):
        if answer.reason in ("TASK_CANCELLED", "LEASE_LOST"):
            raise Cancelled("cancelled" if answer.reason == "TASK_CANCELLED" else "lease_lost")
        raise answer
