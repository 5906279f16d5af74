"""Counts the slots of a worker with `enforce_concurrency` across all its children, and notices when a pool is stuck."""

import logging
from collections.abc import Mapping

from ..task import Pool
from .children import Children
from .leases import Lease

log = logging.getLogger("switchyard.worker")


class HardLimit:
    def __init__(self, children: Children, capacity: Mapping[Pool, int], grace: float) -> None:
        self.stuck: set[Pool] = set()
        """The pools whose handlers have all waited for subtasks for `grace` seconds. Those that hang are killed."""
        self._children = children
        self._capacity = capacity
        self._grace = grace
        self._waiting_since: dict[Pool, dict[Lease, float]] = {}

    def free(self, pool: Pool) -> int:
        """Children that run a suspect, or are being replaced, use slots too."""
        return self._capacity[pool] - sum(p.used_slots[pool] - p.stuck[pool] for p in self._children.all)

    def update(self, pool: Pool, now: float) -> None:
        before = self._waiting_since.get(pool, {})
        waiting = {
            lease: before.get(lease, now)
            for process in self._children.all
            if process.has_waiters()
            for lease in process.running()
            if lease.subscription.pool == pool and process.scoreboard.awaits[lease.slot]
        }
        self._waiting_since[pool] = waiting
        stuck = len(waiting) >= self._capacity[pool] and now >= max(waiting.values()) + self._grace
        if stuck and pool not in self.stuck:
            self.stuck.add(pool)
            log.error(
                "all handlers of the pool %r wait for subtasks; with --enforce-concurrency, no task starts there "
                "until one returns",
                pool,
            )
        elif not stuck and pool in self.stuck:
            self.stuck.remove(pool)
            log.info("the pool %r is no longer stuck", pool)
