"""Keeps the children running: starts, recycles and kills them."""

import asyncio
import logging
import time
from collections.abc import Callable

from .._transport._retries import backoff
from ..task import Pool
from . import messages
from .leases import Lease
from .options import WorkerOptions
from .process import Process, describe_exit
from .reports import Spawn

log = logging.getLogger("switchyard.worker")

_SPARE_SECONDS = 5


class Children:
    def __init__(
        self,
        target: str,
        options: WorkerOptions,
        terminal: str,
        spawn: Spawn,
        receive: Callable[[Process, messages.FromChild], None],
        ended: Callable[[Process, str], None],
        broken: Callable[[str], None],
    ) -> None:
        self.all: list[Process] = []
        self.closing = False
        self.paused_until = 0.0
        """After a child has failed to start."""
        self._target = target
        self._options = options
        self._terminal = terminal
        self._spawn = spawn
        self._receive = receive
        self._ended = ended
        self._broken = broken
        self._ever_ready = False
        self._failures = 0
        self._pools: set[Pool] = set()
        self.postponed: list[list[Pool]] = []
        """The pools of each replacement that waits for an old child to end."""

    def start(self, pools: list[Pool], solo: bool = False) -> Process:
        process = Process(pools, solo)
        self.all.append(process)
        self._spawn(self._run(process))
        return process

    @property
    def failing(self) -> bool:
        """Children keep dying before they get a task."""
        return self._failures >= 3 and not all(self.taking(pool) for pool in self._pools)

    def regular(self, pool: Pool) -> list[Process]:
        """Return the children that have the pool's slots, ready or not."""
        return [p for p in self.all if pool in p.pools and not (p.retiring or p.solo or p.parked["process"])]

    def taking(self, pool: Pool) -> list[Process]:
        children = self.regular(pool)
        if len(children) > self._options.processes:  # Some have stood in for those that waited for a subtask.
            children = sorted(children, key=lambda p: not p.leases)[: self._options.processes]
        return [p for p in children if p.ready and not p.exiting and not p.stuck[pool]]

    def replenish(self, pools: list[Pool]) -> None:
        if self.closing or not pools or len(self.regular(pools[0])) >= self._options.processes:
            return
        if self._has_room(pools):
            self.start(pools)
        elif self.postponed.count(pools) < self._options.processes:
            self.postponed.append(pools)
            busy = [lease.task.id for p in self._draining(pools) for lease in p.running()]
            if busy:
                log.warning("because of --max-memory, a new process waits for tasks to end: %s", ", ".join(busy[:5]))

    def _draining(self, pools: list[Pool]) -> list[Process]:
        return [p for p in self.all if p.pools == pools and p.retiring and not p.solo and not p.parked["process"]]

    def _has_room(self, pools: list[Pool]) -> bool:
        """Under a memory limit, there are at most twice as many children as usual, or the limit would mean nothing."""
        draining = self._draining(pools)
        if not self._options.max_memory or len(draining) + len(self.regular(pools[0])) < 2 * self._options.processes:
            return True
        # These would never end without a new child to run their subtasks.
        return not self.taking(pools[0]) and all(p.only_waits() for p in draining)

    def retire(self, process: Process, why: str) -> None:
        """Start a replacement, and let the child finish its tasks."""
        if not process.retiring:
            process.retiring = True
            if not self.closing and not process.solo:
                log.info("replacing process %d: %s", process.pid, why)
                self.replenish(process.pools)

    def kill(self, process: Process, culprit: Lease) -> None:
        if not process.killed:
            log.error("killing process %d: %s %s has not stopped", process.pid, culprit.task.kind, culprit.task.id)
            self.retire(process, "a handler is stuck")
            if process.frozen:  # The signal for the stacks could thaw it.
                process.kill()
            else:
                process.kill_with_stacks()

    def stop_idle(self, now: float, needed: Callable[[Process], bool]) -> None:
        self._start_postponed()
        for process in self.all:
            process.observe(now)
            if process.debugging:
                continue
            if now > process.used[1] + _SPARE_SECONDS and (process.solo or self._is_spare(process)):
                process.retiring = True
            if process.retiring and all(lease.reported for lease in process.leases.values()) and not needed(process):
                process.exit(self._options.kill_after)

    def _start_postponed(self) -> None:
        for pools in list(self.postponed):
            if self._has_room(pools):
                self.postponed.remove(pools)
                self.replenish(pools)

    def _is_spare(self, process: Process) -> bool:
        return "process" in process.pools and process in self.regular("process")[self._options.processes :]

    async def _run(self, process: Process) -> None:
        try:
            code = await process.run(self._target, self._options, self._terminal, lambda m: self._message(process, m))
            how = describe_exit(code, process.memory)
        except OSError as error:
            how = f"could not be started: {error}"
        self.all.remove(process)
        if process.fatal_stack and len(process.running()) != 1:  # Otherwise the task's error has it.
            log.warning("process %d has crashed: %s", process.pid, process.fatal_stack)
        self._ended(process, how)
        self._start_postponed()
        if process.retiring or self.closing:
            return
        if not self._ever_ready and not process.ready:
            self._broken(f"cannot load {self._target}: its process {how}")
            return
        log.log(logging.WARNING if process.leases else logging.ERROR, "process %d %s", process.pid, how)
        self._failures = 0 if process.given else self._failures + 1
        pause = 5 * backoff(self._failures) * bool(self._failures)
        self.paused_until = time.monotonic() + pause
        if not process.solo:
            asyncio.get_running_loop().call_later(pause, self.replenish, process.pools)

    def _message(self, process: Process, message: messages.FromChild) -> None:
        if isinstance(message, messages.Ready):
            process.ready = self._ever_ready = True
            self._pools.update(process.pools)
        elif isinstance(message, messages.Done) and 0 < self._options.max_memory < message.peak_memory:
            self.retire(process, f"it has used {message.peak_memory >> 20} MiB")
            for lease in process.leases.values():  # Those that it has not started would make it grow further.
                process.skip(lease)
        outcomes = message.outcomes if isinstance(message, messages.Done) and "process" in process.pools else ()
        if any(outcome.verdict == "stopped" for outcome in outcomes):
            self.retire(process, "its handler was interrupted, and may have left programs running")
        self._receive(process, message)
