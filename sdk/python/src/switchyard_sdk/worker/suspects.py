"""Keeps tasks apart that may have crashed a child or a whole worker; see "Crashes" in docs/reference/protocol.md."""

import logging
import math
import time
from collections import Counter
from collections.abc import Callable

from .. import _wire
from .._execution.execute import log_outcome
from .._execution.report import Outcome
from ..task import Pool
from . import leases
from .children import Children
from .lease_manager import LeaseManager
from .leases import Lease
from .limit import HardLimit
from .messages import WAITING
from .process import Process
from .reports import Spawn
from .slow_start import SlowStart

log = logging.getLogger("switchyard.worker")

# For each pool. Those that wait for subtasks count only towards the second limit.
_SOLO_CHILDREN = 8
_MAX_SOLO_CHILDREN = 24
_MAX_KNOWN = 10_000
# A task that may take the whole worker with it keeps the next such task waiting, but only for so long.
_ALONE_SECONDS = 30


class Suspects:
    """Owns the quarantined leases; see `Lease` for the other places.

    - Only `add` sets `quarantined`, and only `_start` clears it. In between, the lease has no child, and unless it is
      reported, it is in exactly one of `_quarantine` and `_beginning`.
    - The lease manager may stop or report it at any time, without telling this class. So both flags are checked right
      before `_start`, and `admit` drops what is reported.
    - `task.suspect` means that the server has not begun the attempt, so its timeout is not running. `_begin` clears it
      before the handler can start.
    - A solo child has at most one lease, counting one that has reserved it in `_beginning`.
    - A lease that has been here never joins a batch.
    """

    def __init__(
        self,
        children: Children,
        lease_manager: LeaseManager,
        spawn: Spawn,
        changed: Callable[[], None],
        limit: HardLimit | None,
    ) -> None:
        self.known: dict[str, None] = {}
        """The IDs of tasks that get a child of their own when they come back, the oldest first."""
        self.waiting: Counter[Pool] = Counter()
        """As of the last `admit`."""
        self._children = children
        self._lease_manager = lease_manager
        self._spawn = spawn
        self._changed = changed
        self._limit = limit
        self._quarantine: list[Lease] = []
        self._beginning: dict[Lease, Process | None] = {}
        self._slow_start = SlowStart()
        self._in_slow_start: set[Lease] = set()
        self._alone: tuple[Lease, float] | None = None

    def add(self, lease: Lease) -> None:
        task = lease.task
        t = self._lease_manager.timing(lease)
        if task.suspect:
            log.warning("%s %s was never reported on, so it may hang or crash its worker", task.kind, task.id)
        # The server's timeout cannot be paused. A task that has spent much of it is given back, and gets a new one.
        t.start_by = lease.received + t.timeout / 10 if task.timeout and not task.suspect else math.inf
        lease.quarantined = True
        lease.fill_by = 0
        self._quarantine.append(lease)

    def child_ended(self, process: Process, how: str) -> None:
        """Deal with the tasks of a child that has ended. A crash costs an attempt only if its cause is certain."""
        running = set(process.running())
        lease_manager = self._lease_manager
        # Each lease leaves this loop reported or quarantined. `settle` ignores one that is reported already.
        for lease in process.leases.values():
            process.recount(lease)
            crashed = lease in running and not process.killed and not lease.stop
            may_have_hung = lease in running and (lease.stop or process.frozen)
            if lease.subscription.pool != "process" and (crashed or may_have_hung):
                self._remember(lease)
            blocked = process.frozen and lease.stop == "timeout" and not process.scoreboard.cancel_seen[lease.slot]
            if blocked and not lease_manager.kinds[lease.task.kind].at_most_once:
                lease.stop = None
            if not crashed:
                lease_manager.settle(
                    lease, Outcome(0, "released" if process.scoreboard.state[lease.slot] == WAITING else "stopped")
                )
            elif len(running) == 1 or lease_manager.kinds[lease.task.kind].at_most_once:
                doubt = f"; any of its {len(running)} tasks may be the cause" if len(running) > 1 else ""
                problem = f"the process of the handler {how}{doubt}"
                outcome = Outcome(0, "failed", error=_wire.ErrorParts("WorkerCrashed", problem, process.fatal_stack))
                log_outcome(lease.subscription.queue, lease.task, outcome)
                lease_manager.settle(lease, outcome)
            elif self._children.closing or process.scoreboard.saved[lease.slot]:  # Only a new lease has what it saved.
                lease_manager.settle(lease, Outcome(0, "stopped"))
            else:
                log.warning("%s %s will run again alone, since its process %s", lease.task.kind, lease.task.id, how)
                # It keeps its lease and its attempt, but no flag of the dead child may reach the next one.
                lease.process = None
                lease.skip = False
                lease.parked = False
                lease.restarted = True
                self.add(lease)

    def out_of_memory(self, lease: Lease, outcome: Outcome) -> Outcome:
        """Deal with a MemoryError, which any task of a child can get for another's fault, even after that has ended."""
        if process := lease.process:
            alone = process.given == 1 or process.solo
            process.out_of_memory = True
            self._children.retire(process, "it has run out of memory")
            self._remember(lease)
            if not alone and not self._lease_manager.kinds[lease.task.kind].at_most_once:
                return Outcome(0, "stopped")
        log_outcome(lease.subscription.queue, lease.task, outcome)
        return outcome

    def admit(self, now: float) -> None:
        """Start those whose turn has come."""
        if not (self._quarantine or self._in_slow_start or self.waiting):
            return
        for lease in [lease for lease in self._in_slow_start if lease.reported]:
            self._in_slow_start.remove(lease)
            self._slow_start.leave(now)
        full: set[Pool] = set()
        self._quarantine = [
            lease for lease in self._quarantine if not lease.reported and not self._admit(lease, now, full)
        ]
        self.waiting = Counter(lease.subscription.pool for lease in (*self._quarantine, *self._beginning))

    def reserved(self, pool: Pool) -> int:
        """Return how many suspects have a slot, and start once the server has answered."""
        return sum(lease.subscription.pool == pool for lease in self._beginning)

    def _admit(self, lease: Lease, now: float, full: set[Pool]) -> bool:
        task = lease.task
        pool = lease.subscription.pool
        child = None
        if self._limit and self._limit.free(pool) <= self.reserved(pool):
            return False
        if task.alone or not task.suspect or task.id in self.known:
            if pool in full or (task.alone and self._another_is_alone(now)):
                return False
            if not (child := self._solo_child(pool, now)):
                full.add(pool)
                return False
        if lease.stop or now >= self._lease_manager.timing(lease).start_by:
            return False  # The lease manager gives it back.
        if not child:
            if not self._slow_start.enter(now):
                return False
            self._in_slow_start.add(lease)
        if task.alone:
            self._alone = lease, now + _ALONE_SECONDS
        if task.suspect:
            self._beginning[lease] = child
            self._spawn(self._begin(lease, child))
        else:
            self._start(lease, child, lease.received if task.timeout else now)
        return True

    def _another_is_alone(self, now: float) -> bool:
        if self._alone is None:
            return False
        lease, until = self._alone
        return (
            now < until
            and not lease.parked
            and not (lease.reported and lease.task.lease_token not in self._lease_manager.unanswered)
        )

    def _solo_child(self, pool: Pool, now: float) -> Process | None:
        """Return an idle one. They are started one after the other, since quick tasks need only a few."""
        solos = [p for p in self._children.all if p.solo and pool in p.pools and not p.exiting]
        for child in solos:
            if child.ready and not child.retiring and not child.leases and child not in self._beginning.values():
                return child
        has_room = sum(not p.parked[pool] for p in solos) < _SOLO_CHILDREN and len(solos) < _MAX_SOLO_CHILDREN
        if has_room and all(p.ready for p in solos) and now >= self._children.paused_until:
            self._children.start([pool], solo=True)
        return None

    async def _begin(self, lease: Lease, child: Process | None) -> None:
        begun = await self._lease_manager.begin(lease)
        del self._beginning[lease]
        lease.task.suspect = False
        if not begun or lease.stop or lease.reported or self._children.closing or (child and child.exiting):
            self._lease_manager.settle(lease, Outcome(0, "released"))
        else:
            self._start(lease, child, time.monotonic())
        self._changed()

    def _start(self, lease: Lease, child: Process | None, since: float) -> None:
        lease.quarantined = False
        leases.start_anew(lease, self._lease_manager.timing(lease), since, time.monotonic())
        if child:
            child.give([lease])
        else:
            lease.subscription.waiting.appendleft(lease)

    def _remember(self, lease: Lease) -> None:
        self.known[lease.task.id] = None
        if len(self.known) > _MAX_KNOWN:
            del self.known[next(iter(self.known))]
