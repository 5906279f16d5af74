"""A worker for tests, which runs one handler at a time and skips waits."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
import math
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from . import _features, _origin, _strict, _task_log, _threads, _wire
from ._arguments import other_owner
from ._encoded import _texts
from ._execution.execute import execute, execute_async
from ._execution.execute_batch import execute_batch, execute_batch_async
from ._execution.report import Outcome, Verdict
from .app import App, apps
from .errors import CancelReason, ServerError, Suspended
from .job import Job, send_checkpoint
from .queues import QueueInfo
from .steps._journal import RUN, SLEEP, TIMEOUT, WAITING, WAITS
from .steps._requests import StepHost
from .task import Task
from .worker import hooks, reports
from .worker.context import snapshot
from .worker.demand import subscriptions_of
from .worker.messages import Kind

if TYPE_CHECKING:
    from .testing import Yard

_MAX_ATTEMPTS = 10_000
_MAX_RUNS_OF_ONE = 100
_MAX_WAITS_OF_ONE = 1000
# A wait without a timeout ends after a year.
_NO_TIMEOUT = timedelta(days=364)
_KEEP = 365 * 86400
_USUAL_KEEP = 3600
# A ready task is waited for so long. Its limit may be 0.
_LONGEST_LIMIT = 25 * 3600
_RESULT_BYTES = _wire.Limits().result_bytes


@dataclass
class Attempt:
    """One run of a handler by `Yard.drain`."""

    job: Job
    verdict: Verdict = "stopped"
    """completed, failed, dead, or released for a Snooze or a wait between steps."""
    error: _wire.ErrorParts | None = None
    delay: float | None = None
    """That of a RetryAfter or Snooze."""
    progress: list[_wire.Progress] = field(default_factory=list)


class _Run(StepHost, _task_log.LogHost):
    """The host of one job."""

    outlasts_outages = False

    def __init__(self, drain: Drain, task: Task[..., Any], queue: str, leased: _wire.Leased) -> None:
        self.drain = drain
        self.task = task
        self.attempt = Attempt(Job(task.app, self, queue, leased))
        self.timeout = _wire.seconds(leased.timeout) or math.inf
        self.deadline = math.inf
        self.log_level = logging.INFO if drain.task_logs else None
        self.log_buffer = _task_log.LogBuffer(leased.lease_token)
        self.has_recorded = False
        self.others: list[_Run] = []
        """The rest of the batch that it is the first of."""

    def stopping(self) -> bool:
        return self.drain.restart_after_steps

    def recording(self, job: Job) -> None:
        self.has_recorded = True

    def log(self, job: Job, line: _wire.Line) -> None:
        self.log_buffer.append(line)

    def stop_reason(self, job: Job) -> CancelReason | None:
        return "timeout" if self.task.app.strict and time.monotonic() >= self.deadline else None

    def progress(self, job: Job, progress: _wire.Progress) -> None:
        self.attempt.progress.append(progress)

    def save_checkpoint(self, job: Job, value: _wire.Value) -> None:
        send_checkpoint(job, value)

    @contextlib.contextmanager
    def waiting(self, job: Job, handles: object) -> Iterator[None]:
        """Run the other tasks, since the handler waits for one of them."""
        if self.task.is_async:
            with ThreadPoolExecutor(1) as thread:
                others = thread.submit(_threads.with_cleanup, self.drain.run_with_outbox, None)
                yield
                others.result()
        else:
            self.drain.run_with_outbox(None)
            yield

    def context(self) -> contextvars.Context:
        return _origin.context.copy().run(snapshot)() if self.task.app.strict else contextvars.copy_context()

    def call(self) -> list[Outcome]:
        """Return its own outcome, and those of the others."""
        jobs = self._start()
        if self.task._batching:
            outcomes: dict[Job, Outcome] = {}
            execute_batch(self.task, jobs, _RESULT_BYTES, snapshot(), outcomes.__setitem__)
            return self._all_timed(outcomes)
        return [self._timed(execute(self.task, jobs[0], _RESULT_BYTES))]

    async def call_async(self) -> list[Outcome]:
        jobs = self._start()
        timeout = max(run.timeout for run in (self, *self.others))
        async with asyncio.timeout(timeout if self.task.app.strict and timeout < math.inf else None):
            if self.task._batching:
                outcomes: dict[Job, Outcome] = {}
                await execute_batch_async(self.task, jobs, _RESULT_BYTES, snapshot(), outcomes.__setitem__)
                return self._all_timed(outcomes)
            return [self._timed(await execute_async(self.task, jobs[0], _RESULT_BYTES))]

    def _start(self) -> list[Job]:
        for run in self, *self.others:
            run.deadline = time.monotonic() + run.timeout
        return [run.attempt.job for run in (self, *self.others)]

    def _all_timed(self, outcomes: dict[Job, Outcome]) -> list[Outcome]:
        return [run._timed(outcomes[run.attempt.job]) for run in (self, *self.others)]

    def _timed(self, outcome: Outcome) -> Outcome:
        if time.monotonic() < self.deadline:
            return outcome
        problem = f"{self.task.kind} took longer than its timeout of {self.timeout:g} s"
        if self.task.app.strict:
            return Outcome(0, "failed", error=_wire.ErrorParts("Timeout", problem))
        _strict.advise(f"{problem}, which drain ignores but a worker does not")
        return outcome


class Drain:
    def __init__(
        self,
        yard: Yard,
        only: tuple[App, ...],
        skip_delays: bool,
        time_out_waits: bool,
        restart_after_steps: bool,
        task_logs: bool,
    ) -> None:
        self._time_out_waits = time_out_waits
        self.restart_after_steps = restart_after_steps
        self.task_logs = task_logs
        self._yard = yard
        self._only = only
        self._skip_delays = skip_delays
        self._queues = yard._own.queues
        self._transport = yard._own.client.transport
        self._features = self._transport.server_info().features
        self._parallel = _features.PARALLEL_WAITS in self._features
        self._attempts: list[Attempt] = []
        self._runs = Counter[str]()
        self._waits = Counter[str]()
        self._skipped = 0.0
        self._of_other_apps: set[str] = set()

    def run_with_outbox(self, transaction: object) -> None:
        self._yard._relay.run(transaction)
        self.run()
        while self._yard._relay.run(transaction):
            self.run()

    def run(self) -> None:
        with contextlib.ExitStack() as stack:
            self._capture_logs(stack)
            runner = asyncio.Runner()
            has_loop = False
            loop_stack = contextlib.AsyncExitStack()
            for run in self._work():
                if run.task.is_async and not has_loop:
                    has_loop = True
                    stack.enter_context(runner)
                    stack.callback(lambda: runner.run(loop_stack.aclose()))
                for resource in run.task.app.resources:
                    if not resource.is_open and not resource.is_async:
                        resource.open(stack)
                    elif not resource.is_open and run.task.is_async:
                        runner.run(resource.open_async(loop_stack))
                context = run.context()
                outcomes = context.run(_await, runner, run) if run.task.is_async else context.run(run.call)
                self._report_all(run, outcomes)

    async def run_async(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            self._capture_logs(stack)
            for run in self._work():
                for resource in run.task.app.resources:
                    if not resource.is_open and resource.is_async:
                        await resource.open_async(stack)
                    elif not resource.is_open:
                        resource.open(stack.enter_context(contextlib.ExitStack()))
                work = run.call_async() if run.task.is_async else asyncio.to_thread(run.call)
                self._report_all(run, await asyncio.create_task(work, context=run.context()))

    def checked(self, allow_dead: bool) -> list[Attempt]:
        """Return the attempts, unless a task has died since the last drain, even without one."""
        tasks = self._tasks()
        found = (t for q in self._queues.list() for t in self._queues.tasks(q.name, states=["dead"]))
        dead = {t.id: t for t in found if t.kind in tasks and t.death and t.death.attempts == 0}
        deaths = [
            (repr(a.job), a.error.stack or a.error.message) for a in self._attempts if a.verdict == "dead" and a.error
        ]
        deaths += [
            (f"{t.kind} {id}", t.death.error) for id, t in dead.items() if t.death and id not in self._yard._dead
        ]
        self._yard._dead |= dead.keys()
        for task, why in () if allow_dead else deaths:
            raise AssertionError(f"{task} is dead; pass allow_dead=True if it should be\n{why}")
        return self._attempts

    def _capture_logs(self, stack: contextlib.ExitStack | contextlib.AsyncExitStack) -> None:
        if self.task_logs and not any(isinstance(handler, _task_log.Capture) for handler in logging.root.handlers):
            capture = _task_log.Capture()
            logging.root.addHandler(capture)
            stack.callback(logging.root.removeHandler, capture)

    def _apps(self) -> tuple[App, ...]:
        """An app that has added a task goes before others with the same kind, and a newer one before an older."""
        return self._only or (*apps.values(), *dict.fromkeys(prepared.task.app for prepared in self._yard._added))

    def _tasks(self) -> dict[str, Task[..., Any]]:
        return {kind: task for app in self._apps() for kind, task in app.tasks.items()}

    def _work(self) -> Iterator[_Run]:
        settled = False
        looked = False
        limited = 0.0
        while len(self._attempts) < _MAX_ATTEMPTS:
            tasks = self._tasks()
            before = len(self._attempts)
            queues = self._worked_queues(tasks)
            for queue, (leased, *others) in self._poll(tasks, queues):
                self._runs[leased.id] += 1
                if self._runs[leased.id] > _MAX_RUNS_OF_ONE:
                    raise AssertionError(f"{leased.kind} has run {_MAX_RUNS_OF_ONE} times; try skip_delays=False")
                owners = (app for app in reversed(self._apps()) if app.name == leased.headers.get(_wire.APP_HEADER))
                task = next((app.tasks for app in owners if leased.kind in app.tasks), tasks)[leased.kind]
                if not task.app.strict:
                    self._keep_results(next(q for q in queues if q.name == queue))
                elif other_owner(task, leased):
                    self._of_other_apps.add(leased.id)
                    del self._runs[leased.id]
                run = _Run(self, task, queue, leased)
                self._attempts.append(run.attempt)
                self._fill_batch(run, queue, others)
                yield run
            if len(self._attempts) > before:
                settled = False
                looked = False
                limited = 0
            elif looked:
                return
            elif not settled:
                self._yard.advance(0)  # Dependents are released in the background.
                settled = True
            elif self._skip_delays and (wait := self._next_wait(tasks, queues, limited)) < math.inf:
                self._yard.advance(wait)
                limited = limited + wait
                self._skipped = self._skipped + wait
            else:
                looked = True  # The clock also runs by itself, so a task may have woken up unseen. Poll once more.
        raise AssertionError(f"tasks are still left after {_MAX_ATTEMPTS} attempts; the last was {self._attempts[-1]}")

    def _worked_queues(self, tasks: dict[str, Task[..., Any]]) -> list[QueueInfo]:
        """Return all queues but those that only keep dead letters."""
        queues = list(self._queues.list())
        letters = {_config(q).get("deadLetterQueue") for q in queues} - {task.queue for task in tasks.values()}
        return [q for q in queues if q.name not in letters]

    def _keep_results(self, queue: QueueInfo) -> None:
        """Keep skipped delays from expiring what the test is about to look at."""
        config = _config(queue)
        if "keepResult" not in config and "keepCompleted" not in config:
            self._queues.update(queue.name, keep_result=_KEEP, keep_completed=_KEEP)
        elif self._skipped > _USUAL_KEEP and _wire.seconds(config.get("keepResult")) == _KEEP:
            _strict.advise("drain has kept results for over an hour, after which they expire by default")

    def _poll(
        self, tasks: dict[str, Task[..., Any]], queues: list[QueueInfo]
    ) -> Iterator[tuple[str, list[_wire.Leased]]]:
        """Yield a task of each queue that has one, or a batch that the server has formed."""
        # One pool stands for all, since every handler runs here.
        sizes = {kind: t._batching.size for kind, t in tasks.items() if t._batching and t._batching.one_request}
        kinds = [Kind(kind, "", "thread", None, batch_size=sizes.get(kind, 0)) for kind in tasks]
        for subscription in subscriptions_of("thread", kinds, {q.name: 1.0 for q in queues}):
            if leased := self._lease(subscription.queue, subscription.kinds, 1, subscription.batch_size):
                yield subscription.queue, leased

    def _fill_batch(self, first: _Run, queue: str, others: list[_wire.Leased]) -> None:
        """Add the tasks that are ready now, unless the server has formed the batch."""
        task = first.task
        first.others += [_Run(self, task, queue, leased) for leased in others]
        room = task._batching.size - 1 if task._batching and first.attempt.job._task.batch is None else 0
        while len(first.others) < room:
            more = self._lease(queue, [task.kind], room - len(first.others))
            if not more:
                break
            first.others += [_Run(self, task, queue, leased) for leased in more]
        self._attempts += [run.attempt for run in first.others]

    def _lease(self, queue: str, kinds: list[str], count: int, batch_size: int = 0) -> list[_wire.Leased]:
        transport = self._transport
        poll: dict[str, object] = {
            "identity": "drain",
            "wait": "0s",
            "leaseTime": "3600s",
            "kinds": kinds,
            "onlyKinds": True,
        }
        poll["maxTasks"] = count
        if batch_size and _features.LIMITS in self._features:
            poll["batches"] = dict.fromkeys(kinds, batch_size)
        if self._parallel:
            poll["journalVersion"] = _features.JOURNAL_VERSION
        polled: _wire.Polled = transport.json("POST", transport.path(queue, "/tasks:poll"), poll, _wire.Polled)
        return polled.tasks

    def _next_wait(self, tasks: dict[str, Task[..., Any]], queues: list[QueueInfo], waited: float) -> float:
        """Return for how long no task can start, in seconds."""
        info: dict[str, Any] = self._transport.json("GET", "/v1/server")
        now = datetime.fromisoformat(info["now"])
        wait = math.inf
        for queue in queues:
            config = _config(queue)
            rates = [config.get("rateLimit"), config.get("keyRateLimit")]
            rates += [key.get("rateLimit") for key in config.get("fairnessKeys", ())]
            rates += [config.get("limit"), config.get("breaker")]
            limits = not queue.paused and (any(rates) or queue.details["queue"].get("holds"))
            for task in self._queues.tasks(queue.name, states=["delayed", "retrying", "ready"]):
                if task.kind not in tasks or task.id in self._of_other_apps:
                    continue
                if task.state != "ready" and task.run_at:
                    wait = min(wait, max((task.run_at - now).total_seconds(), 0) + 0.001)
                elif waited == 0 or (limits and waited < _LONGEST_LIMIT):
                    # Nobody tells when a limit lets the next task through, so the steps double.
                    wait = min(wait, max(waited, 0.01))
                elif limits and config.get("limit"):
                    _strict.warn(f"drain leaves tasks in {queue.name}, which wait for the limit {config['limit']}")
            for end in self._ends_of_waits(tasks, queue.name):
                wait = min(wait, max((end - now).total_seconds(), 0) + 0.001)
        return wait

    def _ends_of_waits(self, tasks: dict[str, Task[..., Any]], queue: str) -> Iterator[datetime]:
        """Yield the deadlines of suspended tasks that the clock may skip to."""
        path = self._transport.path(queue, "/tasks")
        for task in self._queues._pages(path, "tasks", {"filter.states": "TASK_STATE_HELD"}):
            if task["kind"] in tasks and task.get("heldBy") == "HOLD_REASON_SUSPENDED":
                waits = self._open_waits(f"{path}/{task['id']}")
                if any(map(self._may_skip, waits)):
                    yield min(datetime.fromisoformat(step["details"]["deadline"]) for step in waits)

    def _open_waits(self, path: str) -> list[dict[str, Any]]:
        got: dict[str, Any] = self._transport.json("GET", path)
        run = got["task"].get("run", {})
        if run.get("waits", 0) <= 1:
            return [run["waiting"]] if run.get("waiting") else []
        steps = self._queues._pages(path + "/steps", "steps", {})
        return [step for step in steps if step["state"] == WAITING and step["type"] in (RUN, *WAITS)]

    def _may_skip(self, step: dict[str, Any]) -> bool:
        start, end = (datetime.fromisoformat(step["details"][name]) for name in ("startedAt", "deadline"))
        if step["name"].startswith(TIMEOUT):
            return self._time_out_waits
        return step["type"] in (SLEEP, RUN) or (self._time_out_waits and end - start < _NO_TIMEOUT)

    def _report_all(self, first: _Run, outcomes: list[Outcome]) -> None:
        for run, outcome in zip((first, *first.others), outcomes, strict=True):
            self._report(run, outcome)

    def _report(self, run: _Run, outcome: Outcome) -> None:
        attempt = run.attempt
        job = run.attempt.job
        last = outcome.verdict == "failed" and job.attempt == job.max_attempts
        attempt.verdict = "dead" if last else outcome.verdict
        attempt.error = outcome.error and _texts.readable_error(job._app._codecs, outcome.error)
        attempt.delay = outcome.delay
        if outcome.verdict == "stopped":
            outcome = Outcome(0, "released")
        if run.has_recorded and isinstance(job.steps._run.ending, Suspended):
            attempt.delay = None
            self._runs[job.id] = 0
            self._waits[job.id] += 1
            if self._waits[job.id] > _MAX_WAITS_OF_ONE:
                raise AssertionError(f"{job.kind} was suspended {_MAX_WAITS_OF_ONE} times; try skip_delays=False")
        if run.log_buffer.lines:
            self._transport.batch(self._transport.path(job.queue, "/tasks:log"), [run.log_buffer], _task_log.body)
        if outcome.hold:
            reports.hold(self._transport, job.queue, job._task, outcome)
        if _features.FAILED_STEPS not in self._features:
            outcome.failed_step = None
        path = self._transport.path(job.queue, "/tasks:" + reports.action_of(outcome))
        [answer] = self._transport.batch(path, [(job._task, outcome)], reports.body)
        # After a timeout, the server may have failed the attempt by itself.
        if isinstance(answer, ServerError) and answer.reason != "TASK_CANCELLED" and not run.stop_reason(job):
            raise answer
        reports.warn_of_unread(job._task, answer)
        contextvars.copy_context().run(hooks.call, job, *hooks.stored(job._task, outcome, answer))


def _await(runner: asyncio.Runner, run: _Run) -> list[Outcome]:
    def call() -> list[Outcome]:
        return runner.run(run.call_async(), context=contextvars.copy_context())

    db = sys.modules.get("django.db")
    configured = db and sys.modules["django.conf"].settings.configured
    if db and configured and any(c.in_atomic_block for c in db.connections.all(initialized_only=True)):
        from asgiref.sync import async_to_sync, sync_to_async

        # The test's transaction belongs to this thread. It serves the queries while the loop runs in another.
        return async_to_sync(sync_to_async(call, thread_sensitive=False))()
    return call()


def _config(queue: QueueInfo) -> dict[str, Any]:
    config: dict[str, Any] = queue.details["queue"].get("config") or {}
    return config
