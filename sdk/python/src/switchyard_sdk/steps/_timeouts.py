"""Finds the calls of steps that a handler's timeouts of asyncio are around."""

from collections.abc import Iterator

from . import _tasks
from ._step import Call
from ._timers import Timer

# With more tasks than this whose timers are around no call, only those that have led to a new call are looked at again.
_MAX_SEARCHED = 32


class Timeouts:
    def __init__(self, tasks: _tasks.Tasks, calling: dict[_tasks.Task, Call]) -> None:
        self.timers = tasks.timers
        self._tasks = tasks
        self._calling = calling
        self._unmatched: dict[_tasks.Task, list[Timer]] = {}
        self._changed: dict[_tasks.Task, None] = {}

    @property
    def pending(self) -> bool:
        return bool(self.timers.new or self._unmatched)

    def entered(self, call: Call) -> None:
        if self._unmatched:
            self._changed.update(dict.fromkeys(self._tasks.lineage(call.task)))

    def match(self) -> Iterator[tuple[Timer, Call]]:
        """Yield each timer once, as soon as it is around calls, with the first of them by name."""
        owners = dict.fromkeys(self._unmatched if len(self._unmatched) <= _MAX_SEARCHED else self._changed)
        self._changed.clear()
        for timer in self.timers.take():
            self._unmatched.setdefault(timer.owner, []).append(timer)
            owners[timer.owner] = None
        for owner in owners:
            timers = [timer for timer in self._unmatched.pop(owner, ()) if timer.active]
            if not timers:
                continue
            if calls := [self._calling[task] for task in self._awaited_by(owner) if task in self._calling]:
                first = min(calls, key=lambda call: str(call.identity))
                yield from ((timer, first) for timer in timers)
            else:
                self._unmatched[owner] = timers

    def is_around_busy_task(self, timer: Timer) -> bool:
        return any(_tasks.state(task) == "busy" for task in self._awaited_by(timer.owner) if task not in self._calling)

    def _awaited_by(self, owner: _tasks.Task) -> set[_tasks.Task]:
        """Return a task and all that it waits for. With a group, queue or event, those that it has created count."""
        found = set()
        stack = [owner]
        while stack:
            task = stack.pop()
            if task in found or task.done():
                continue
            found.add(task)
            if task not in self._calling and _tasks.state(task) != "busy":
                stack += _tasks.joined(task) or self._tasks.created_by(task, owner)
        return found
