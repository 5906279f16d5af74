"""The three pools, as a child runs them."""

import contextlib
import contextvars
import faulthandler
import queue
import signal
import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Protocol
lazy import asyncio

from .. import _threads
from .._execution.execute import execute, execute_async, raised
from .._execution.execute_batch import execute_batch, execute_batch_async
from .._execution.report import Outcome
from ..app import App
from ..errors import Cancelled
from ..job import Job
from .messages import RUNNING, Scoreboard

CANCEL_SIGNAL = signal.SIGUSR1
STACK_SIGNAL = signal.SIGUSR2
_BLOCKED_SECONDS = 5


Work = Job | list[Job]
"""What takes one slot of a pool: a job, or a batch."""


class Child(Protocol):
    app: App
    scoreboard: Scoreboard
    result_bytes: int
    context: Callable[[], contextvars.Context]

    def begin(self, job: Job) -> bool: ...
    def end(self, job: Job, outcome: Outcome) -> None: ...
    def flush(self) -> None: ...
    def ready(self) -> None: ...


class Threads:
    def __init__(self, child: Child, count: int) -> None:
        self._child = child
        self._jobs: queue.SimpleQueue[Work] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._slots = count
        self._wanted = count
        self._threads = 0
        self.resize(0)

    def resize(self, parked: int) -> None:
        with self._lock:
            self._wanted = self._slots + parked
            while self._threads < self._wanted:
                name = f"handler-{self._threads}"
                threading.Thread(target=_threads.with_cleanup, args=(self._serve,), name=name, daemon=True).start()
                self._threads += 1

    def submit(self, jobs: Sequence[Work]) -> None:
        for job in jobs:
            self._jobs.put(job)

    def _serve(self) -> None:
        child = self._child
        while True:
            job = self._jobs.get()
            if self._threads > self._wanted:
                with self._lock:
                    if self._threads > self._wanted:
                        self._threads -= 1
                        self._jobs.put(job)
                        return
            if isinstance(job, list):
                self._run_batch(job)
            elif child.begin(job):
                child.end(job, child.context().run(execute, child.app.tasks[job.kind], job, child.result_bytes))

    def _run_batch(self, batch: list[Job]) -> None:
        child = self._child
        jobs = list(filter(child.begin, batch))
        if jobs:
            task = child.app.tasks[jobs[0].kind]
            child.context().run(execute_batch, task, jobs, child.result_bytes, child.context, child.end, child.flush)


class Alone:
    """Runs one task at a time in the main thread, where a signal can interrupt it."""

    def __init__(self, child: Child) -> None:
        self._child = child
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._running: Job | None = None

    def submit(self, jobs: list[Job]) -> None:
        for job in jobs:
            self._jobs.put(job)

    def exit(self) -> None:
        self._jobs.put(None)

    def run(self) -> None:
        signal.signal(CANCEL_SIGNAL, self._interrupt)
        self._child.ready()
        while job := self._jobs.get():
            if self._child.begin(job):
                try:
                    outcome = self._child.context().run(self._execute, job)
                except Cancelled as error:  # It came just before or after the handler.
                    outcome = raised(job, error)
                self._child.end(job, outcome)
                self._child.flush()  # The next task may crash the process.

    def _execute(self, job: Job) -> Outcome:
        task = self._child.app.tasks[job.kind]
        try:
            self._running = job
            job.raise_if_cancelled()
            if not task.is_async:
                return execute(task, job, self._child.result_bytes)
            return asyncio.run(execute_async(task, job, self._child.result_bytes))
        finally:
            self._running = None

    def _interrupt(self, *_: object) -> None:
        if (job := self._running) and (reason := job.cancelled):
            self._running = None
            raise Cancelled(reason)


class Coroutines:
    """Runs an event loop in the main thread."""

    def __init__(self, child: Child, concurrency: int) -> None:
        self._child = child
        self._slots = self._concurrency = concurrency
        self._runner = asyncio.Runner()
        self._loop = self._runner.get_loop()
        self._exit = self._loop.create_future()
        self._waiting: deque[Work] = deque()
        self._running: dict[int, tuple[Job, asyncio.Task[None]]] = {}
        self._batches: dict[asyncio.Task[None], dict[int, Job]] = {}
        """For each call of a batch handler, the jobs that have begun and are not cancelled, by their slots."""

    def submit(self, jobs: Sequence[Work]) -> None:
        self._loop.call_soon_threadsafe(self._take, jobs)

    def resize(self, parked: int) -> None:
        self._concurrency = self._slots + parked
        self.submit([])

    def cancel(self, slot: int) -> None:
        self._loop.call_soon_threadsafe(self._cancel, slot)

    def exit(self) -> None:
        self._loop.call_soon_threadsafe(self._exit.set_result, None)

    def run(self) -> None:
        with self._runner:
            self._runner.run(self._main())

    async def _main(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            for resource in self._child.app.resources:
                if resource.is_async:
                    await resource.open_async(stack)
            self._child.ready()
            self._watch_loop()
            await self._exit

    def _watch_loop(self) -> None:
        # This prints the stacks of a loop that is blocked, without needing the GIL.
        faulthandler.dump_traceback_later(_BLOCKED_SECONDS + 1)
        self._loop.call_later(1, self._watch_loop)

    def _take(self, jobs: Sequence[Work]) -> None:
        self._waiting.extend(jobs)
        while self._waiting and len(self._running) + len(self._batches) < self._concurrency:
            self._start_next()

    def _start_next(self) -> None:
        job = self._waiting.popleft()
        if isinstance(job, list):
            active: dict[int, Job] = {}
            call = self._loop.create_task(self._execute_batch(job, active), context=self._child.context())
            self._batches[call] = active
            call.add_done_callback(self._batch_ended)
            return
        self._running[job._slot] = job, self._loop.create_task(self._execute(job), context=self._child.context())

    async def _execute(self, job: Job) -> None:
        child = self._child
        if child.begin(job):
            child.end(job, await execute_async(child.app.tasks[job.kind], job, child.result_bytes))
        # Nothing else runs on the loop between the outcome and this, so the slot has no new task yet.
        del self._running[job._slot]
        if self._waiting and len(self._running) + len(self._batches) < self._concurrency:
            self._start_next()

    async def _execute_batch(self, batch: list[Job], active: dict[int, Job]) -> None:
        child = self._child
        jobs = list(filter(child.begin, batch))
        if not jobs:
            return
        active.update((job._slot, job) for job in jobs)
        call = asyncio.current_task()
        loop_thread = threading.get_ident()

        def end_from_thread(job: Job, outcome: Outcome) -> None:
            end(job, outcome)
            if call and not active:  # If it is still running, then only for cancelled jobs.
                call.cancel()

        def end(job: Job, outcome: Outcome) -> None:
            if threading.get_ident() == loop_thread:
                active.pop(job._slot, None)
                child.end(job, outcome)
            else:
                self._loop.call_soon_threadsafe(end_from_thread, job, outcome)

        await execute_batch_async(
            child.app.tasks[jobs[0].kind], jobs, child.result_bytes, child.context, end, child.flush
        )

    def _batch_ended(self, call: asyncio.Task[None]) -> None:
        del self._batches[call]
        self._take([])

    def _cancel(self, slot: int) -> None:
        self._child.scoreboard.cancel_seen[slot] = True
        # One that has not begun finds the order on the scoreboard.
        if slot in self._running and self._child.scoreboard.state[slot] == RUNNING:
            job, task = self._running[slot]
            if reason := job.cancelled:
                task.cancel(reason)
        for call, active in self._batches.items():
            if slot in active and active[slot].cancelled:
                reason = active.pop(slot).cancelled
                if not active:
                    call.cancel(reason)
