"""Decides which queues a pool polls, and for how many tasks. It does no I/O and reads no clock."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..task import Pool
from .messages import Kind

if TYPE_CHECKING:
    from .leases import Lease

# A pool fetches ahead what it finishes in half of this time, so fast handlers never wait and slow ones hoard nothing.
_RATE_WINDOW = 0.1
MAX_PREFETCH = 2000
"""For each child."""
_MAX_HELD_FOR_BATCHES = 20_000
_QUICK_POLLS = 2
_OVERDUE = 0.5
# What one poll may list.
_MAX_KINDS = 100
_MAX_KIND_BYTES = 2000


@dataclass(eq=False)
class Lane:
    """Some kinds of one queue, which one poll can ask for."""

    pool: Pool
    queue: str
    kinds: list[str]
    weight: float
    backlog: bool = False
    served: float = 0
    paused_until: float = 0
    failures: int = 0
    polled: bool = False
    waiting: deque[Lease] = field(default_factory=deque)
    """Tasks that no child has yet. Suspects are at the front."""
    batch_size: int = 0
    """0 unless its only kind has a batch handler. Batches then fill in `waiting`."""
    batch_wait: float = 0

    @property
    def tasks_per_slot(self) -> int:
        return self.batch_size or 1

    def cost(self, tasks: int) -> float:
        """Return what so many tasks add to `served`. Weights divide the calls, not the tasks."""
        return tasks / self.tasks_per_slot / self.weight

    def can_start(self, now: float) -> bool:
        return len(self.waiting) >= self.tasks_per_slot or any(lease.fill_by <= now for lease in self.waiting)

    def take_batch(self) -> list[Lease]:
        size = min(self.batch_size, len(self.waiting)) if self.waiting[0].fill_by else 1
        return [self.waiting.popleft() for _ in range(size)]


@dataclass(eq=False)
class Poll:
    lane: Lane
    count: int
    long: bool
    sent: float

    @property
    def slots(self) -> int:
        return math.ceil(self.count / self.lane.tasks_per_slot)


def lanes_of(pool: Pool, kinds: Iterable[Kind], queues: Mapping[str, float]) -> list[Lane]:
    """Every queue is polled for every kind that does not skip it, since a producer can send a task to any queue."""
    own = [kind for kind in kinds if kind.pool == pool]
    lanes = []
    for queue, weight in queues.items():
        polled = [kind for kind in own if queue not in kind.skipped_queues]
        for group in _groups(kind.name for kind in polled if not kind.batch_size):
            lanes.append(Lane(pool, queue, group, weight))
        for kind in polled:
            if kind.batch_size:
                lanes.append(
                    Lane(pool, queue, [kind.name], weight, batch_size=kind.batch_size, batch_wait=kind.batch_wait)
                )
    return lanes


def _groups(names: Iterable[str]) -> list[list[str]]:
    """Split kinds into lists that fit into a poll."""
    groups: list[list[str]] = []
    for name in sorted(names):
        size = sum(len(other.encode()) + 1 for other in [*groups[-1], name]) if groups else math.inf
        if size > _MAX_KIND_BYTES or len(groups[-1]) == _MAX_KINDS:
            groups.append([])
        groups[-1].append(name)
    return groups


class Demand:
    """A lane with a backlog gets quick polls, which reserve room and take turns by weight.

    Each other lane has a long poll, which reserves nothing: an idle queue must not keep handlers from a busy one.
    """

    def __init__(self, lanes: list[Lane], strict_order: bool, max_poll: int) -> None:
        self.lanes = lanes
        self.polls: set[Poll] = set()
        self._strict_order = strict_order
        self._max_poll = max_poll
        self._recent = 0.0
        self._recent_at = 0.0

    def finished(self, count: int, now: float) -> None:
        self._recent = self._decayed(now) + count
        self._recent_at = now

    def prefetch(self, now: float) -> int:
        return int(self._decayed(now) / 2)

    def plan(self, room: int, now: float, held: int = 0) -> Iterator[Poll]:
        """Yield the polls to send, if the children have room for so many calls, and the worker has `held` tasks."""
        quick = [p for p in self.polls if not p.long and now - p.sent < _OVERDUE]
        room -= sum(len(lane.waiting) // lane.tasks_per_slot for lane in self.lanes)
        if room <= 0:
            return
        occupied = {p.lane for p in self.polls.difference(quick)}
        free = [lane for lane in self.lanes if lane not in occupied and lane.paused_until <= now]
        if held >= _MAX_HELD_FOR_BATCHES:
            free = [lane for lane in free if not lane.batch_size]
        for lane in free:
            if not lane.backlog:
                yield self._poll(lane, room, True, now)
        room -= sum(p.slots for p in quick)
        busy = [lane for lane in free if lane.backlog]
        for _ in range(_QUICK_POLLS - len(quick)):
            if room <= 0 or not busy:
                return
            poll = self._poll(self._first(busy), room, False, now)
            poll.lane.served += poll.lane.cost(poll.count)
            room -= poll.slots
            yield poll

    def answered(self, poll: Poll, got: int) -> None:
        self.polls.discard(poll)
        lane = poll.lane
        if poll.long:  # A lane earns no credit while it is idle.
            others = (other.served for other in self.lanes if other.backlog)
            lane.served = max(lane.served, min(others, default=0)) + lane.cost(got)
        else:
            lane.served -= lane.cost(poll.count - got)
        lane.backlog = got > poll.count // 2

    def next_waiting(self, now: float) -> Lane | None:
        """Return the lane whose tasks go to a child first."""
        lanes = [lane for lane in self.lanes if lane.waiting and lane.can_start(now)]
        return self._first(lanes) if lanes else None

    def _first(self, lanes: list[Lane]) -> Lane:
        if self._strict_order:
            lanes = [lane for lane in lanes if lane.queue == lanes[0].queue]
        return min(lanes, key=lambda lane: lane.served)

    def _poll(self, lane: Lane, room: int, long: bool, now: float) -> Poll:
        filling = len(lane.waiting) % lane.tasks_per_slot
        poll = Poll(lane, min(room * lane.tasks_per_slot - filling, self._max_poll), long, now)
        self.polls.add(poll)
        return poll

    def _decayed(self, now: float) -> float:
        return self._recent * math.exp((self._recent_at - now) / _RATE_WINDOW)
