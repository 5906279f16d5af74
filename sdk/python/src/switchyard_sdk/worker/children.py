"""Keeps the children running: starts, recycles and kills them, and accounts for the tasks of those that die."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from .. import _wire
from .._http import backoff
from ..task import Pool
from . import messages
from .leases import Lease
from .messages import RUNNING, WAITING, Outcome
from .options import WorkerOptions
from .process import Process, describe_exit
from .reports import Spawn

log = logging.getLogger("switchyard.worker")


class Children:
    def __init__(
        self,
        target: str,
        options: WorkerOptions,
        spawn: Spawn,
        receive: Callable[[Process, messages.FromChild], None],
        ended: Callable[[list[tuple[Lease, Outcome]]], None],
        broken: Callable[[str], None],
    ) -> None:
        self.all: list[Process] = []
        self.closing = False
        self._target, self._options, self._spawn = target, options, spawn
        self._receive, self._ended, self._broken = receive, ended, broken
        self._ever_ready = False
        self._failures = 0

    def start(self, pools: list[Pool]) -> Process:
        self.all.append(process := Process(pools))
        self._spawn(self._run(process))
        return process

    def taking(self, pool: Pool) -> list[Process]:
        return [p for p in self.all if p.ready and not p.retiring and pool in p.pools and not p.stuck[pool]]

    def retire(self, process: Process, why: str) -> None:
        """Start a replacement, and let the child finish its tasks."""
        if not process.retiring:
            process.retiring = True
            if not self.closing:
                log.info("replacing process %d: %s", process.pid, why)
                self.start(process.pools)

    def kill(self, process: Process, culprit: Lease) -> None:
        if not process.killed:
            log.error("killing process %d: %s %s has not stopped", process.pid, culprit.task.kind, culprit.task.id)
            self.retire(process, "a handler is stuck")
            process.kill_with_stacks()

    def dismiss_idle(self) -> None:
        for process in self.all:
            if (process.retiring or self.closing) and all(lease.reported for lease in process.leases.values()):
                process.exit(self._options.kill_after)

    async def _run(self, process: Process) -> None:
        try:
            how = describe_exit(await process.run(self._target, self._options, lambda m: self._message(process, m)))
        except OSError as error:
            how = f"could not be started: {error}"
        self.all.remove(process)
        self._ended([(lease, _last_outcome(process, lease, how)) for lease in process.leases.values()])
        if process.retiring or self.closing:
            return
        if not self._ever_ready and not process.ready:
            self._broken(f"cannot load {self._target}: its process {how}")
            return
        log.error("process %d %s; starting another", process.pid, how)
        self._failures = 0 if process.given else self._failures + 1
        asyncio.get_running_loop().call_later(
            5 * backoff(self._failures) * bool(self._failures), self._restart, process
        )

    def _restart(self, process: Process) -> None:
        if not self.closing:
            self.start(process.pools)

    def _message(self, process: Process, message: messages.FromChild) -> None:
        if isinstance(message, messages.Ready):
            process.ready = self._ever_ready = True
        elif isinstance(message, messages.Done) and 0 < self._options.max_memory < message.peak_memory:
            self.retire(process, f"it has used {message.peak_memory >> 20} MiB")
        outcomes = message.outcomes if isinstance(message, messages.Done) and "process" in process.pools else ()
        if any(outcome.verdict == "stopped" for outcome in outcomes):
            self.retire(process, "its handler was interrupted, and may have left programs running")
        self._receive(process, message)


def _last_outcome(process: Process, lease: Lease, how: str) -> Outcome:
    """Only a crash costs an attempt, and only those tasks that were running: any of them may be its cause."""
    state = process.board.state[lease.slot]
    if process.killed or lease.stop or state != RUNNING:
        return Outcome(lease.slot, "released" if state == WAITING else "stopped")
    return Outcome(lease.slot, "failed", error=_wire.ErrorParts("WorkerCrashed", f"the process of the handler {how}"))
