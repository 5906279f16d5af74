"""Decides which of several queues goes first. As on Redis, a task's priority counts before its queue's place."""

from .config import Options

Rank = tuple[int, int]
"""The lowest goes first."""

_UNKNOWN: Rank = 0, 0
_STALE_SECONDS = 1
_SILENT_SECONDS = 5


class Order:
    """A task waits while a queue may have a better one. Polls of such a queue do not wait, so that is soon known."""

    def __init__(self, options: Options) -> None:
        self._strategy = options.queue_order_strategy
        self._by_priority = options.priority_order == "redis"
        self.bar: Rank | None = None
        """The rank beyond which tasks have to wait: the best of `_next`."""
        self._queues: list[str] = []
        self._next: dict[str, Rank] = {}
        """For each queue that may have a backlog, the best rank that its next task is likely to have."""
        self._asked_at: dict[str, float] = {}
        self._answered_at: dict[str, float] = {}

    def add(self, queue: str) -> None:
        self._queues.append(queue)
        if self._strategy == "sorted":
            self._queues.sort()
        self._expect(queue, _UNKNOWN)

    def remove(self, queue: str) -> None:
        self._queues.remove(queue)
        self.forget(queue)

    def forget(self, queue: str) -> None:
        """Let no task wait for a queue until it answers again."""
        for known in (self._next, self._asked_at, self._answered_at):
            known.pop(queue, None)
        self.bar = min(self._next.values(), default=None)

    def rank(self, queue: str, priority: int) -> Rank:
        place = self._queues.index(queue) if self._strategy in ("priority", "sorted") else 0
        return priority if self._by_priority else 1, place

    def may_poll(self, queue: str) -> bool:
        return queue not in self._next or self._next[queue] == self.bar

    def ask(self, queue: str, now: float) -> bool:
        """Note that a poll begins, and return whether it may wait."""
        self._answered_at.pop(queue, None)
        self._asked_at[queue] = now
        return queue not in self._next

    def answer(self, queue: str, last_priority: int | None, now: float) -> None:
        """Note that a poll has ended. It has a last priority only if it has got all that it asked for."""
        self.forget(queue)
        if len(self._queues) > 1:
            self._answered_at[queue] = now
            if last_priority is not None:
                self._expect(queue, self.rank(queue, last_priority))

    def tick(self, now: float) -> None:
        """A queue that is not polled may have got urgent tasks. One that does not answer must not stop the others."""
        for queue, at in self._answered_at.items():
            if now - at > _STALE_SECONDS:
                self._expect(queue, _UNKNOWN)
        for queue in [queue for queue, at in self._asked_at.items() if now - at > _SILENT_SECONDS]:
            self.forget(queue)

    def _expect(self, queue: str, rank: Rank) -> None:
        self._next[queue] = rank
        self.bar = min(self._next.values())
