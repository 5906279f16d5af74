"""One call of a batch handler. Each task has its own context, middleware, validation and outcome."""

import contextlib
import contextvars
from collections.abc import Awaitable, Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .. import _threads, batching
from .._arguments import arguments
from .._encoded import _job_values
from .._running import current
from ..batching import BatchItem
from ..errors import Cancelled
from ..job import Job
from ..steps._step import block
from ..task import Task
from . import execute
from .batch_values import BatchValues, Report
from .report import Outcome

NewContext = Callable[[], contextvars.Context]
Flush = Callable[[], None] | None
"""Gets the outcomes that were reported out of the process."""
Items = tuple[BatchItem[Any], ...]


def execute_batch(
    task: Task[..., Any], jobs: list[Job], result_bytes: int, context: NewContext, report: Report, flush: Flush = None
) -> None:
    block(execute_batch_async(task, jobs, result_bytes, context, report, flush))


async def execute_batch_async(
    task: Task[..., Any], jobs: list[Job], result_bytes: int, context: NewContext, report: Report, flush: Flush = None
) -> None:
    """Report each outcome as soon as it is known, since the job's timeout is running."""
    blocking = not task.is_async
    values: BatchValues | None = None
    paid: set[int] = set()

    async def secure() -> None:
        if values:
            await values.await_writes()
        if flush:
            flush()

    async def run(ready: list[Job], finish: Report) -> None:
        for group in _groups(ready):
            # Values that are slow to decode can split a batch for which the limit has counted one request.
            unpaid = group[0]._task.batch in paid
            paid.update(job._task.batch for job in group if job._task.batch is not None)
            await _Call(task, group, result_bytes, context, unpaid).execute(blocking, finish, secure)

    for job in jobs:
        job._task.journal = None
    codecs = _job_values.codecs_of(jobs[0])
    if codecs is None:
        await run(jobs, report)
        return
    values = BatchValues(codecs, jobs, result_bytes, report, blocking)
    while values.untaken:
        await run(await values.take(), values.store)
    await values.close()


def _groups(jobs: list[Job]) -> list[list[Job]]:
    """A worker has set apart the jobs that run singly, but a drain has not."""
    groups = [[job] for job in jobs if batching.runs_singly(job._task)]
    together = [job for job in jobs if not batching.runs_singly(job._task)]
    return [*groups, together] if together else groups


class _Call:
    """After `enter`, each job has either an outcome or a paused attempt. `leave` gives those an outcome too."""

    def __init__(
        self, task: Task[..., Any], jobs: list[Job], result_bytes: int, context: NewContext, unpaid: bool
    ) -> None:
        assert task._batching
        self._task = task
        self._batching = task._batching
        self._jobs = jobs
        self._unpaid = unpaid
        self._result_bytes = result_bytes
        self._new_context = context
        self._outcomes: dict[Job, Outcome] = {}
        self._paused: dict[Job, tuple[contextvars.Context, Generator[BatchItem[Any], object]]] = {}
        self._stack = contextlib.ExitStack()
        self._thread: ThreadPoolExecutor | None = None

    @contextlib.contextmanager
    def scope(self) -> Iterator[None]:
        scope = self._task.app._batch_scope
        with scope(self._jobs[0]) if scope else contextlib.nullcontext():
            yield

    async def execute(self, blocking: bool, finish: Report, secure: Callable[[], Awaitable[None]]) -> None:
        if blocking and self._task.app.middlewares:
            # The function must not see what one task's middleware binds to a thread. If that were a transaction, the
            # failure of this task would roll back the work of those that complete.
            with ThreadPoolExecutor(1, "switchyard-middleware") as self._thread:
                await self._run(blocking, finish, secure)
        else:
            await self._run(blocking, finish, secure)
        self._report(finish)

    async def _run(self, blocking: bool, finish: Report, secure: Callable[[], Awaitable[None]]) -> None:
        items = self._in_middleware(self.enter)
        results = await self._call(items, blocking)
        if results is not None:
            self._in_middleware(self.leave, {item.job: result for item, result in zip(items, results, strict=True)})
            return
        for item in items:  # Each is reported at once, since a later call may hang, crash or use up the timeout.
            self._report(finish)
            await secure()
            cancelled = _cancellation(item)
            results = [cancelled] if cancelled else await self._call((item,), blocking)
            assert results
            self._in_middleware(self.leave, {item.job: results[0]})

    def _in_middleware[R](self, function: Callable[..., R], *args: object) -> R:
        return self._thread.submit(function, *args).result() if self._thread else function(*args)

    def _report(self, finish: Report) -> None:
        for job in self._jobs if self._outcomes else ():
            if job in self._outcomes:
                finish(job, self._outcomes.pop(job))

    def enter(self) -> Items:
        try:
            self._stack.enter_context(self.scope())
        except Exception as error:
            self._outcomes = {job: execute.raised(job, error) for job in self._jobs}
        items = []
        # Middleware is left in the reverse order, which must be that of the single calls.
        order = -1 if self._batching.retry_singly else 1
        for job in self._jobs[::order]:
            if job in self._outcomes:
                continue
            context = self._new_context()
            attempt = self._attempt(job)
            with contextlib.suppress(StopIteration):
                items.append(context.run(attempt.send, None))
                self._paused[job] = context, attempt
        return tuple(items[::order])

    async def _call(self, items: Items, blocking: bool) -> Sequence[object] | None:
        """Return None if the items are to be retried singly."""
        try:
            with self.scope() if self._thread else contextlib.nullcontext():
                if not items:
                    return ()
                if self._unpaid and blocking:
                    items[0].job.take_cost()
                elif self._unpaid:
                    await items[0].job.take_cost_async()
                returned = self._batching.fn(items)
                return _results(items, returned if blocking else await returned)
        except BaseException as error:
            # The function may have wrapped the exception, which must not cost the other tasks an attempt.
            if reached := next((item.job._limit_reached for item in items if item.job._limit_reached), None):
                return _fail_all(items, reached)
            return None if self._retries_singly(items, error) else _fail_all(items, error)

    def _retries_singly(self, items: Items, error: BaseException) -> bool:
        if not (self._batching.retry_singly and len(items) > 1 and batching.may_be_of_one_item(error)):
            return False
        kind = self._task.kind
        why = type(error).__name__ if _job_values.hides_texts(items[0].job) else repr(error)
        execute.log.warning("a batch of %d tasks of %s has failed; retrying them singly: %s", len(items), kind, why)
        return True

    def leave(self, results: dict[Job, object]) -> None:
        """Resume the attempts that were paused last."""
        for _ in results:
            job, (context, attempt) = self._paused.popitem()
            result = results[job]
            frames = result.__traceback__ if isinstance(result, BaseException) else None
            with contextlib.suppress(StopIteration):
                context.run(attempt.send, result)
            if isinstance(result, BaseException):  # Tasks can share it, and each would add its frames.
                result.__traceback__ = frames
        if self._paused:
            return
        if self._thread:
            _threads.with_cleanup(self._close)
        else:
            self._close()

    def _close(self) -> None:
        try:
            self._stack.close()
        except Exception:
            execute.log.exception("cannot clean up after a batch of %s", self._task.kind)

    def _attempt(self, job: Job) -> Generator[BatchItem[Any], object]:
        """Pause inside the middleware, where an ordinary task would call its function."""
        task = self._task
        current.set(job)
        try:
            job.raise_if_cancelled()
            with execute.middleware(task, job) if task.app.middlewares else contextlib.nullcontext():
                result = yield BatchItem(self._batching.payload_of(**arguments(task, job)), job)
                if isinstance(result, BaseException):
                    raise result
                outcome = execute.returned(task, job, result, self._result_bytes)
            self._outcomes[job] = Outcome(job._slot, "stopped") if job._noticed else outcome
        except BaseException as error:
            self._outcomes[job] = execute.raised(job, error)


def _results(items: Items, returned: object) -> Sequence[object]:
    """A function that has returned has done its work, so a wrong answer is no reason to call it again."""
    try:
        return batching.results(items, returned)
    except Exception as error:
        return _fail_all(items, error)


def _cancellation(item: BatchItem[Any]) -> Cancelled | None:
    reason = item.job.cancelled
    return Cancelled(reason) if reason else None


def _fail_all(items: Items, error: BaseException) -> list[BaseException]:
    if isinstance(error, Cancelled) and any(item.job._noticed for item in items):
        for item in items:  # The cancellation of one task has ended the call, which costs the others no attempt.
            item.job._noticed = True
    return [error] * len(items)
