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
_QUICK_POLLS = 2
_OVERDUE = 0.5
# What one poll may list.
_MAX_KINDS, _MAX_KIND_BYTES = 100, 2000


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
    """Tasks that no child has yet."""


@dataclass(eq=False)
class Poll:
    lane: Lane
    count: int
    long: bool
    sent: float


def lanes_of(pool: Pool, kinds: Iterable[Kind], queues: Mapping[str, float]) -> list[Lane]:
    """Every queue is polled for every kind that does not skip it, since a producer can send a task to any queue."""
    own = [kind for kind in kinds if kind.pool == pool]
    return [
        Lane(pool, queue, group, weight)
        for queue, weight in queues.items()
        for group in _groups(kind.name for kind in own if queue not in kind.skipped_queues)
    ]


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
        self._recent, self._recent_at = self._decayed(now) + count, now

    def prefetch(self, now: float) -> int:
        return int(self._decayed(now) / 2)

    def plan(self, room: int, now: float) -> Iterator[Poll]:
        """Yield the polls to send, if the children have room for so many tasks."""
        quick = [p for p in self.polls if not p.long and now - p.sent < _OVERDUE]
        room -= sum(len(lane.waiting) for lane in self.lanes)
        if room <= 0:
            return
        occupied = {p.lane for p in self.polls.difference(quick)}
        free = [lane for lane in self.lanes if lane not in occupied and lane.paused_until <= now]
        for lane in free:
            if not lane.backlog:
                yield self._poll(lane, room, True, now)
        room -= sum(p.count for p in quick)
        busy = [lane for lane in free if lane.backlog]
        for _ in range(_QUICK_POLLS - len(quick)):
            if room <= 0 or not busy:
                return
            poll = self._poll(self._first(busy), room, False, now)
            poll.lane.served += poll.count / poll.lane.weight
            room -= poll.count
            yield poll

    def answered(self, poll: Poll, got: int) -> None:
        self.polls.discard(poll)
        lane = poll.lane
        if poll.long:  # A lane earns no credit while it is idle.
            others = (other.served for other in self.lanes if other.backlog)
            lane.served = max(lane.served, min(others, default=0)) + got / lane.weight
        else:
            lane.served -= (poll.count - got) / lane.weight
        lane.backlog = got > poll.count // 2

    def next_waiting(self) -> Lane | None:
        """Return the lane whose tasks go to a child first."""
        lanes = [lane for lane in self.lanes if lane.waiting]
        return self._first(lanes) if lanes else None

    def _first(self, lanes: list[Lane]) -> Lane:
        return lanes[0] if self._strict_order else min(lanes, key=lambda lane: lane.served)

    def _poll(self, lane: Lane, room: int, long: bool, now: float) -> Poll:
        self.polls.add(poll := Poll(lane, min(room, self._max_poll), long, now))
        return poll

    def _decayed(self, now: float) -> float:
        return self._recent * math.exp((self._recent_at - now) / _RATE_WINDOW)
