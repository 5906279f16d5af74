"""Decides which queues a pool polls, and for how many tasks. It does no I/O and reads no clock."""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from .. import _wire
from ..task import Pool
from .messages import Kind

if TYPE_CHECKING:
    from .leases import Lease

# A pool fetches ahead what it finishes in half of this time, so fast handlers never wait and slow ones hoard nothing.
_RATE_WINDOW = 0.1
MAX_PREFETCH = 2000
"""For each child."""
_MAX_LEASED_FOR_BATCHES = 20_000
_QUICK_POLLS = 2
_OVERDUE = 0.5
# What one poll may list.
_MAX_KINDS = 100
_MAX_KIND_BYTES = 2000


@dataclass(eq=False)
class Subscription:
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
    """Tasks that no child has yet. Suspects, and others that get no batch, are at the front."""
    batch_size: int = 0
    """0 unless its only kind has a batch handler. Batches then fill in `waiting`."""
    batch_wait: float = 0
    one_request: bool = False
    grouped: bool = False
    """The server has formed the batches of its last tasks, as under a limit. A poll then counts batches."""

    @property
    def tasks_per_slot(self) -> int:
        return self.batch_size or 1

    @property
    def count_per_slot(self) -> int:
        """How much a poll asks for to fill one slot."""
        return 1 if self.grouped else self.tasks_per_slot

    @property
    def full_slots(self) -> int:
        """How many slots its waiting tasks fill."""
        if not self.one_request:
            return len(self.waiting) // self.tasks_per_slot
        groups = Counter(lease.group for lease in self.waiting)
        return groups.pop(None, 0) // self.tasks_per_slot + len(groups)

    def cost(self, count: int) -> float:
        """Return what so much of a poll adds to `served`. Weights divide the calls, not the tasks."""
        return count / self.count_per_slot / self.weight

    def note_answer(self, tasks: Sequence[_wire.Leased]) -> int:
        """Return how much of a poll's count these tasks have used."""
        if not (self.one_request and tasks):
            return len(tasks)
        numbers = Counter(task.batch for task in tasks)
        ungrouped = numbers.pop(None, 0)
        self.grouped = bool(numbers)
        return ungrouped + len(numbers)

    def can_start(self, now: float) -> bool:
        return len(self.waiting) >= self.tasks_per_slot or any(lease.fill_by <= now for lease in self.waiting)

    def take_batch(self) -> list[Lease]:
        size = min(self.batch_size, len(self.waiting)) if self.waiting[0].fill_by else 1
        batch = [self.waiting.popleft()]
        while len(batch) < size and self.waiting[0].group is batch[0].group:
            batch.append(self.waiting.popleft())
        return batch


@dataclass(eq=False)
class Poll:
    subscription: Subscription
    count: int
    long: bool
    sent: float

    @property
    def slots(self) -> int:
        return math.ceil(self.count / self.subscription.count_per_slot)


def subscriptions_of(pool: Pool, kinds: Iterable[Kind], queues: Mapping[str, float]) -> list[Subscription]:
    """Every queue is polled for every kind that does not skip it, since a producer can send a task to any queue."""
    own = [kind for kind in kinds if kind.pool == pool]
    subscriptions = []
    for queue, weight in queues.items():
        polled = [kind for kind in own if queue not in kind.skipped_queues]
        for group in _groups(kind.name for kind in polled if not kind.batch_size):
            subscriptions.append(Subscription(pool, queue, group, weight))
        for kind in polled:
            if kind.batch_size:
                subscriptions.append(
                    Subscription(
                        pool,
                        queue,
                        [kind.name],
                        weight,
                        batch_size=kind.batch_size,
                        batch_wait=kind.batch_wait,
                        one_request=kind.one_request,
                        grouped=kind.one_request,  # Asking for too few costs a poll, but too many waste the limit.
                    )
                )
    return subscriptions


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
    """A subscription with a backlog gets quick polls, which reserve room and take turns by weight.

    Each other subscription has a long poll, which reserves nothing, so that an idle queue cannot starve a busy one.
    """

    def __init__(self, subscriptions: list[Subscription], strict_order: bool, max_poll: int) -> None:
        self.subscriptions = subscriptions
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

    def plan(self, room: int, now: float, leased: int = 0) -> Iterator[Poll]:
        """Yield the polls to send, if the children have room for so many calls, and the worker has `leased` tasks."""
        quick = [p for p in self.polls if not p.long and now - p.sent < _OVERDUE]
        room -= sum(subscription.full_slots for subscription in self.subscriptions)
        if room <= 0:
            return
        occupied = {p.subscription for p in self.polls.difference(quick)}
        free = [
            subscription
            for subscription in self.subscriptions
            if subscription not in occupied and subscription.paused_until <= now
        ]
        if leased >= _MAX_LEASED_FOR_BATCHES:
            free = [subscription for subscription in free if not subscription.batch_size]
        for subscription in free:
            if not subscription.backlog:
                yield self._poll(subscription, room, True, now)
        room -= sum(p.slots for p in quick)
        busy = [subscription for subscription in free if subscription.backlog]
        for _ in range(_QUICK_POLLS - len(quick)):
            if room <= 0 or not busy:
                return
            poll = self._poll(self._first(busy), room, False, now)
            poll.subscription.served += poll.subscription.cost(poll.count)
            room -= poll.slots
            yield poll

    def answered(self, poll: Poll, got: int) -> None:
        self.polls.discard(poll)
        subscription = poll.subscription
        if poll.long:  # A subscription earns no credit while it is idle.
            others = (other.served for other in self.subscriptions if other.backlog)
            subscription.served = max(subscription.served, min(others, default=0)) + subscription.cost(got)
        else:
            subscription.served -= subscription.cost(poll.count - got)
        subscription.backlog = got > poll.count // 2

    def next_waiting(self, now: float) -> Subscription | None:
        """Return the subscription whose tasks go to a child first."""
        subscriptions = [
            subscription for subscription in self.subscriptions if subscription.waiting and subscription.can_start(now)
        ]
        return self._first(subscriptions) if subscriptions else None

    def _first(self, subscriptions: list[Subscription]) -> Subscription:
        if self._strict_order:
            subscriptions = [
                subscription for subscription in subscriptions if subscription.queue == subscriptions[0].queue
            ]
        return min(subscriptions, key=lambda subscription: subscription.served)

    def _poll(self, subscription: Subscription, room: int, long: bool, now: float) -> Poll:
        filling = len(subscription.waiting) % subscription.count_per_slot
        poll = Poll(subscription, min(room * subscription.count_per_slot - filling, self._max_poll), long, now)
        self.polls.add(poll)
        return poll

    def _decayed(self, now: float) -> float:
        return self._recent * math.exp((self._recent_at - now) / _RATE_WINDOW)
