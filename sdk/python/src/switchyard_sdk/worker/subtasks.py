"""Frees the slots of handlers that fill a pool while they wait for tasks that it may have to run."""

import logging
from collections.abc import Mapping

from ..task import Pool
from .children import Children
from .demand import Subscription

log = logging.getLogger("switchyard.worker")

_MAX_PARKED: dict[Pool, int] = {"async": 5000, "thread": 1000, "process": 16}


class Subtasks:
    def __init__(self, children: Children, capacity: Mapping[Pool, int]) -> None:
        self.exhausted: set[Pool] = set()
        """The pools that are full of waiting handlers, and can free no more slots."""
        self._children = children
        self._capacity = capacity
        self._avoided: dict[Pool, set[str]] = {}
        self._warned: set[str] = set()

    def kinds(self, subscription: Subscription) -> list[str]:
        """Return what to poll for. The subtasks may be behind any number of tasks that would wait as well."""
        avoided = self._avoided.get(subscription.pool)
        return (avoided and [kind for kind in subscription.kinds if kind not in avoided]) or subscription.kinds

    def unblock(self, pool: Pool, unstarted: int) -> None:
        """`unstarted` tasks take room in the pool without being in a child."""
        self.exhausted.discard(pool)
        self._avoided.pop(pool, None)
        children = [p for p in self._children.all if pool in p.pools]
        if not any(p.has_waiters() for p in children):
            return
        running = [(p, lease) for p in children for lease in p.running() if lease.subscription.pool == pool]
        in_slots = [(p, lease) for p, lease in running if not lease.parked]
        room = _MAX_PARKED[pool] - (len(running) - len(in_slots))
        if len(in_slots) + unstarted >= self._capacity[pool] and all(p.scoreboard.awaits[x.slot] for p, x in in_slots):
            if not room:
                self.exhausted.add(pool)
            # Some room is left for subtasks that have subtasks.
            for process, lease in in_slots[: (room + 1) // 2]:
                room -= 1
                process.park(lease)
                if pool == "process":
                    self._children.replenish(process.pools)
                if (kind := lease.task.kind) not in self._warned:
                    self._warned.add(kind)
                    log.warning("%s fills the pool %r while it waits for subtasks; others get its slots", kind, pool)
        if room <= _MAX_PARKED[pool] * 3 // 4:
            self._avoided[pool] = {lease.task.kind for _, lease in running if lease.parked}
