"""The supervisor: moves tasks from the server to the children, and their outcomes back."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from functools import partial
from typing import Any, get_args

from .. import _features, _threads, _wire, batching, schedules
from .._execution.report import Outcome
from .._transport._http import Transport, retryable
from ..errors import ServerError, SwitchyardError
from ..task import Pool
from . import hooks, leases, messages, poll_sender
from .batch_warnings import BatchWarnings
from .children import Children
from .demand import MAX_PREFETCH, Demand, Poll, Subscription, subscriptions_of
from .lease_manager import TICK, LeaseManager
from .leases import Lease
from .limit import HardLimit
from .notices import MAX_PENDING, Notices
from .options import WorkerOptions
from .polls import Polls
from .process import Process
from .reports import Piggybacked, Report, Reports, worth_resending
from .subtasks import Subtasks
from .suspects import Suspects

log = logging.getLogger("switchyard.worker")

_MAX_UNSENT = 10_000
_FLUSH_SECONDS = 2.5
_NOTICE_SECONDS = 5
_PRUNE_SECONDS = 60


class Supervisor:
    """All its state, and that of its parts, belongs to one event loop. Threads only make requests.

    Each polled task becomes a `Lease`, which ends in `LeaseManager.settle`. Once `stopping` is set, nothing is polled
    or dispatched, and what earlier polls still bring is released.
    """

    _transport: Transport
    _lease_manager: LeaseManager
    _reports: Reports
    _polls: Polls
    _suspects: Suspects

    def __init__(self, target: str, options: WorkerOptions, terminal: str = "") -> None:
        self.stopping = asyncio.Event()
        self.outdated = False
        """The code on disk declares other tasks than when this supervisor started."""
        self._failed = False
        self._forced = False
        self._signalled = False
        self._options = options
        self._children = Children(target, options, terminal, self._spawn, self._receive, self._child_ended, self._fail)
        self._notices = Notices(self._children)
        self._batch_warnings = BatchWarnings()
        self._hello: asyncio.Future[messages.Hello] = asyncio.get_running_loop().create_future()
        self._info: _wire.ServerInfo | None = None
        self._token = ""
        self._queues: list[str] = []
        self._demands: dict[Pool, Demand] = {}
        self._slots: dict[Pool, int] = {"async": options.concurrency, "thread": options.threads, "process": 1}
        capacity = {pool: n * options.processes for pool, n in self._slots.items()}
        self._subtasks = Subtasks(self._children, capacity)
        self._limit = HardLimit(self._children, capacity, options.kill_after) if options.enforce_concurrency else None
        self._tasks: set[asyncio.Task[None]] = set()
        self._ticker: asyncio.TimerHandle | None = None

    def stop(self) -> None:
        """Stop gracefully; when called again, without waiting for handlers."""
        self._forced = self.stopping.is_set()
        self._signalled = True
        self.stopping.set()

    def problem(self) -> str:
        """Return why the worker needs a restart, if it does. An outage of the server is no reason."""
        if self.stopping.is_set():
            return ""
        stuck = self._limit.stuck if self._limit else self._subtasks.exhausted
        if stuck:
            return f"the pool {min(stuck)!r} is full of handlers that wait for subtasks"
        return "the children keep failing to start" if self._children.failing else ""

    async def run(self) -> bool:
        """Work until stopped, and report whether all went well."""
        starting = asyncio.ensure_future(self._start())
        starting.add_done_callback(self._finished)
        await self.stopping.wait()
        starting.cancel()
        self._children.closing = True
        if self._demands:
            await self._drain()
            await _until(lambda: not self._notices.can_be_delivered(), _NOTICE_SECONDS)
        await self._wait(lambda: True, 0)
        self._notices.close()
        for process in self._children.all:
            process.exit(self._options.kill_after)
        await _until(lambda: not self._children.all, self._options.kill_after + 1)
        if self._ticker:
            self._ticker.cancel()
        for task in self._tasks:
            task.cancel()
        return not self._failed

    async def _start(self) -> None:
        options = self._options
        first = self._children.start([])
        hello = await self._hello
        if not hello.kinds:
            raise SwitchyardError("the app has no tasks; import the modules that declare them where it is defined")
        transport = self._transport = Transport(hello.settings, None if hello.token is None else lambda: self._token)
        info = self._info = await self._server_info()
        self._notices.relay_log(hello.console_level)
        items = info.limits.batch_items
        self._reports = Reports(transport, items, self._spawn, self._dispatch, self._answered)
        defers = _features.DEFERRED_TIMEOUTS in info.features
        self._lease_manager = LeaseManager(
            transport, self._reports, self._spawn, self._children.kill, hello, options, items, defers
        )
        self._polls = Polls(transport, self._reports, options, info.features, self._fail)
        self._suspects = Suspects(self._children, self._lease_manager, self._spawn, self._dispatch, self._limit)

        queues = options.queues or dict.fromkeys(hello.queues, 1.0)
        self._queues = list(queues)
        for pool in get_args(Pool):
            if subscriptions := subscriptions_of(pool, hello.kinds, queues):
                self._demands[pool] = Demand(subscriptions, options.strict_order, info.limits.poll_tasks)
        if not self._demands:
            raise SwitchyardError("the backend has no tasks, and no queue of its own; add one to its QUEUES")
        # Coroutines and threads share their children.
        sorts: list[list[Pool]] = [
            [p for p in self._demands if p != "process"],
            [p for p in self._demands if p == "process"],
        ]
        wanted = [pools for pools in sorts if pools] * options.processes
        first.pools = wanted[0]
        first.send(messages.Start(first.pools, info.limits.result_bytes, self._queues))
        for pools in wanted[1:]:
            self._children.start(pools)
        kinds = ", ".join(kind.name for kind in hello.kinds)
        sizes = ", ".join(f"{pool} {self._slots[pool] * options.processes}" for pool in self._demands)
        where = f"{', '.join(queues)} in namespace {hello.settings.namespace} at {hello.settings.address}"
        log.info("working on %s; handlers at once: %s; kinds: %s", where, sizes, kinds)
        if self._limit and "thread" in self._demands and options.concurrency < options.threads:
            log.warning(
                "--concurrency limits only coroutines; --threads lets %d functions run at once", options.threads
            )
        for kind in hello.kinds:
            self._batch_warnings.check_attempts(kind, kind.max_attempts)
            if kind.timeout and _features.DEFERRED_TIMEOUTS not in info.features:
                self._batch_warnings.check_wait(kind, kind.timeout)
        for warning in hello.warnings:
            log.warning("%s", warning)
        self._tick()
        for limit in hello.limits:
            await self._put(f"limit {limit.name!r}", partial(limit.put, self._transport))
        await self._declare_schedules(hello)

    async def _server_info(self) -> _wire.ServerInfo:
        while True:
            try:
                return await _threads.call(lambda: self._transport.server_info(time.monotonic() + 5))
            except ServerError as error:
                if not retryable(error):
                    raise
                log.warning("waiting for the server: %s", error)

    async def _put(self, subject: str, put: Callable[[], object]) -> None:
        while True:
            try:
                await _threads.call(put)
                return
            except ServerError as error:
                if not retryable(error):
                    raise SwitchyardError(f"{subject}: {error}") from None

    async def _declare_schedules(self, hello: messages.Hello) -> None:
        for schedule in hello.schedules:
            await self._put(f"schedule {schedule.name!r}", partial(schedule.put, self._transport, hello.name))
        while hello.name:
            try:
                await _threads.call(partial(schedules.prune, self._transport, hello.name, hello.schedules))
            except ServerError as error:
                # A worker without schedules need not have the right to manage them.
                log.log(logging.WARNING if hello.schedules else logging.DEBUG, "cannot prune schedules: %s", error)
            await asyncio.sleep(_PRUNE_SECONDS)

    async def _drain(self) -> None:
        options = self._options
        lease_manager = self._lease_manager
        reports = self._reports
        for process in self._children.all:
            process.scoreboard.stopping[0] = True
        log.info("stopping; waiting up to %g s; tasks held: %d", options.stop_timeout, len(lease_manager.leases))
        self._polls.interrupt.fire()
        self._polls.sender.abandon_open()
        stop_by = time.monotonic() + options.stop_timeout
        lease_manager.release_waiting()
        await self._wait(lambda: not (lease_manager.leases or reports.unsent) or self._forced, options.stop_timeout)
        for lease in lease_manager.leases.values():
            lease_manager.stop(lease, "shutdown")
        await _until(lambda: not lease_manager.leases, options.kill_after + 0.5)
        await _until(self._flushed, _FLUSH_SECONDS)
        timeout = min(stop_by - time.monotonic(), poll_sender.FLUSH_SECONDS - _FLUSH_SECONDS)
        await _until(lambda: self._polls.sender.flushed or self._forced, timeout)
        self._polls.sender.flush(0)
        if left := reports.unsent + len(lease_manager.leases):
            self._fail(f"{left} tasks were not reported, and lose an attempt when their leases expire")
        log.info(
            "stopped; tasks completed: %d, attempts failed: %d", reports.counts["complete"], reports.counts["fail"]
        )

    async def _wait(self, condition: Callable[[], bool], limit: float) -> None:
        """Time does not count while somebody debugs, so saving a file ends no prompt. Ctrl-C ends them all at once."""

        def debugged() -> list[Process]:
            return [p for p in self._children.all if p.debugging and not p.killed]

        while True:
            await _until(lambda: condition() or bool(debugged()), limit)
            if not debugged():
                return
            await _until(lambda: self._signalled or not debugged(), None)
            for process in debugged():
                process.kill()

    def _flushed(self) -> bool:
        polling = any(demand.polls for demand in self._demands.values())
        return not polling and not self._reports.unsent and self._polls.sender.flushed

    def _tick(self) -> None:
        self._ticker = asyncio.get_running_loop().call_later(TICK, self._tick)
        now = time.monotonic()
        self._lease_manager.sweep(now)
        self._notices.sweep(now)
        self._children.stop_idle(now, self._has_hooks_to_call)
        for pool in self._demands:
            if self._limit:
                self._limit.update(pool, now)
                if pool in self._limit.stuck:
                    self._lease_manager.release_unassigned(pool)
            else:
                self._subtasks.unblock(pool, self._suspects.waiting[pool])
        self._dispatch()

    def _has_hooks_to_call(self, process: Process) -> bool:
        return self._notices.occupies(process) or any(
            x.process is process for x, _ in self._lease_manager.unanswered.values()
        )

    def _answered(self, reports: list[Report], answers: list[_wire.Item | ServerError]) -> None:
        if not (unanswered := self._lease_manager.unanswered):
            return
        for (task, outcome), answer in zip(reports, answers, strict=True):
            if task.lease_token in unanswered and not (isinstance(answer, ServerError) and worth_resending(answer)):
                lease, for_hooks = unanswered.pop(task.lease_token)
                if for_hooks:
                    stored = messages.Stored(lease.subscription.queue, task, *hooks.stored(task, outcome, answer))
                    self._notices.tell(stored, lease.process)

    def _child_ended(self, process: Process, how: str) -> None:
        self._notices.lost(process)
        if process.leases:
            self._suspects.child_ended(process, how)
            self._dispatch()

    def _receive(self, process: Process, message: messages.FromChild) -> None:
        if isinstance(message, messages.Done):
            self._lease_manager.progress(message.progress)
            self._settle([(process.take(outcome.slot), outcome) for outcome in message.outcomes])
        elif isinstance(message, messages.Logged):
            if lease := self._lease_manager.leases.get(message.lease_token):
                restarted = lease.restarted and self._polls.sender.has_feature(_features.PARALLEL_WAITS)
                lease.restarted = False
                self._reports.log_sender.append(lease.subscription.queue, message.lease_token, message.line, restarted)
        elif isinstance(message, messages.Ack):
            self._notices.console_level = message.console_level
            self._notices.acknowledge(process)
        elif isinstance(message, messages.Token):
            self._token = message.token
        elif isinstance(message, messages.Ready):
            self._notices.console_level = message.console_level
            self._notices.sweep(time.monotonic())
            self._dispatch()
        elif not self._hello.done():
            self._token = message.token or ""
            self._hello.set_result(message)
        elif self._hello.cancelled() or not self._info:
            return
        elif message.kinds != self._hello.result().kinds and not self.stopping.is_set():
            log.info("the app declares other tasks now; starting again")
            self.outdated = True
            self.stopping.set()
        else:
            process.send(messages.Start(process.pools, self._info.limits.result_bytes, self._queues))

    def _settle(self, ended: list[tuple[Lease, Outcome]]) -> None:
        finished = dict.fromkeys(self._demands, 0)
        for lease, outcome in ended:
            if outcome.failed_step is not None and not self._polls.sender.has_feature(_features.FAILED_STEPS):
                outcome.failed_step = None
            if outcome.verdict != "released" or outcome.delay == 0:
                finished[lease.subscription.pool] += lease.weight
            self._lease_manager.settle(
                lease, self._suspects.out_of_memory(lease, outcome) if outcome.out_of_memory else outcome
            )
        now = time.monotonic()
        for pool, count in finished.items():
            self._demands[pool].finished(count, now)
        self._dispatch()

    def _dispatch(self) -> None:
        """Give waiting tasks to the children, and poll for more."""
        if self.stopping.is_set():
            return
        now = time.monotonic()
        self._suspects.admit(now)
        for pool, demand in self._demands.items():
            if children := self._children.taking(pool):
                room = self._distribute(pool, demand, children, now)
                # While a child is being replaced, its tasks still count, and so do suspects.
                room -= sum(p.used_slots[pool] - p.stuck[pool] for p in self._children.all if p.retiring or p.solo)
                room -= self._suspects.waiting[pool]
                if self._reports.unsent < _MAX_UNSENT and self._notices.pending < MAX_PENDING:
                    for poll in demand.plan(room, now, len(self._lease_manager.leases)):
                        self._spawn(self._poll(demand, poll, self._polls.piggybacked(poll.subscription, now)))

    def _distribute(self, pool: Pool, demand: Demand, children: list[Process], now: float) -> int:
        """Return how many more calls the children have room for."""
        limit = self._slots[pool] + min(demand.prefetch(now) // len(children), MAX_PREFETCH)
        most = self._options.max_tasks or 1 << 62
        while children and (subscription := demand.next_waiting(now)):
            process = min(children, key=lambda p: p.used_slots[pool])
            count = min(
                limit - process.used_slots[pool], -(-len(subscription.waiting) // len(children)), most - process.given
            )
            if self._limit:  # A child starts what it is given, so prefetched tasks wait in their subscriptions.
                free = self._limit.free(pool) - self._suspects.reserved(pool)
                count = min(count, free, self._slots[pool] - process.used_slots[pool])
            count = min(count, (messages.SLOTS - len(process.leases)) // subscription.tasks_per_slot)
            if count <= 0:
                break
            if subscription.batch_size:
                self._give_batch(process, subscription, now)
            else:
                process.give([subscription.waiting.popleft() for _ in range(count)])
            if process.given >= most:
                self._children.retire(process, f"it has had {most} tasks")
                children.remove(process)
        return sum(max(min(limit - p.used_slots[pool], most - p.given), 0) for p in children)

    def _give_batch(self, process: Process, subscription: Subscription, now: float) -> None:
        batch = []
        for lease in subscription.take_batch():
            if lease.stop:
                self._lease_manager.settle(lease, Outcome(0, "released"))
                continue
            if lease.deferred:
                leases.start_timeout(lease, now)
            batch.append(lease)
        if batch:
            process.give(batch)

    async def _poll(self, demand: Demand, poll: Poll, piggybacked: Piggybacked | None) -> None:
        subscription = poll.subscription
        suspects = self._suspects
        polled = await self._polls.send(poll, self._subtasks.kinds(subscription), piggybacked)
        demand.answered(poll, subscription.note_answer(polled.tasks))
        now = time.monotonic()
        server_time = polled.server_time or datetime.now(UTC)
        deadlines = set()
        groups: dict[int, object] = {}
        if subscription.grouped:  # The tasks of a batch must wait side by side.
            polled.tasks.sort(key=lambda task: -1 if task.batch is None else task.batch)
        for task in polled.tasks:
            self._lease_manager.leases[task.lease_token] = lease = Lease(task, subscription, now, server_time)
            if task.batch is not None:
                lease.group = groups.setdefault(task.batch, object())
            if self.stopping.is_set():
                self._lease_manager.settle(lease, Outcome(0, "released"))
            elif task.suspect or task.id in suspects.known:
                suspects.add(lease)
            elif subscription.batch_size and batching.runs_singly(task):
                subscription.waiting.appendleft(lease)
            else:
                subscription.waiting.append(lease)
                if subscription.batch_size:
                    self._begin_filling(lease)
                    deadlines.add(lease.fill_by)
        for deadline in deadlines:
            asyncio.get_running_loop().call_later(deadline - now, self._dispatch)
        self._dispatch()

    def _begin_filling(self, lease: Lease) -> None:
        task = lease.task
        kind = self._lease_manager.kinds[task.kind]
        lease.deferred = not task.timeout or self._polls.sender.has_feature(_features.DEFERRED_TIMEOUTS)
        wait = 0 if lease.group else lease.subscription.batch_wait
        if not lease.deferred:
            timeout = self._lease_manager.timing(lease).timeout
            wait = min(wait, leases.longest_fill(timeout))
            self._batch_warnings.check_wait(kind, timeout)
        lease.fill_by = lease.received + wait
        self._batch_warnings.check_attempts(kind, task.max_attempts)

    def _fail(self, problem: str) -> None:
        log.error("%s", problem)
        self._failed = True
        self.stopping.set()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._finished)

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            if not isinstance(error, SwitchyardError):
                log.error("a bug in the worker", exc_info=error)
            self._fail(str(error))


async def _until(condition: Callable[[], bool], limit: float | None) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(limit):
            while not condition():  # noqa: ASYNC110 - Only a shutdown waits here, for one of many things.
                await asyncio.sleep(0.01)
