"""What the tasks and threads of a handler are doing outside of its steps."""

import sys
import threading
from collections import Counter
lazy import asyncio

from ..errors import Suspended
from ..job import Job
from . import _tasks, _wakeups
from ._pools import Threads
from ._step import Call
from ._timeouts import Timeouts

_LOCKED_SECONDS = 1


class Branches:
    def __init__(self, job: Job) -> None:
        self._job = job
        self._tasks = job._tasks = job._tasks or _tasks.Tasks(None)
        self.threads = Threads(job._thread)
        self._calling: dict[_tasks.Task, Call] = {}
        self.timeouts = Timeouts(self._tasks, self._calling)
        self._loops: Counter[tuple[asyncio.AbstractEventLoop, threading.Thread]] = Counter()
        """The number of open calls on each."""
        self._suspended: dict[object, _tasks.State] | None = None
        """What each task and thread was doing when the handler was found idle."""
        self._unwound = False

    def enter(self, call: Call) -> None:
        if not call.task:
            self.threads.enter(call)
            return
        loop = call.task.get_loop()
        if not self._tasks.root():
            _tasks.adopt(self._tasks, loop)
        self._tasks.add(call.task, None)
        self._calling[call.task] = call
        self.timeouts.entered(call)
        self._loops[loop, call.thread] += 1

    def leave(self, call: Call) -> None:
        if not call.task:
            self.threads.leave(call)
            return
        self._calling.pop(call.task, None)
        key = call.task.get_loop(), call.thread
        self._loops[key] -= 1
        if not self._loops[key]:
            del self._loops[key]

    def would_block(self, call: Call) -> bool:
        return call.blocking and bool(self._loops) and any(thread is call.thread for _, thread in self._loops)

    def has_only_handler(self) -> bool:
        return not (self._tasks.creators or self.threads.in_use) and threading.current_thread() is self.threads.handler

    def is_handler(self, call: Call) -> bool:
        return call.task is self._tasks.root()

    def any_open(self) -> bool:
        """Report whether a task or thread other than the handler's own has yet to end."""
        return self.threads.busy() or any(task is not self._tasks.root() for task in self._tasks.all())

    def is_alone(self, call: Call) -> bool:
        """Report whether no other branch is known that could run while the call waits."""
        if self.threads.in_use:
            return False
        return call.blocking or len(self._tasks.creators) + bool(self._tasks.root()) == 1

    def unsettled_loop(self, caller: Call | None) -> asyncio.AbstractEventLoop | None:
        """Return the event loop that has to settle before the next decision."""
        if not self._loops or (caller and caller.task and self.is_alone(caller)):
            return None
        return next((loop for loop, _ in self._loops if loop.is_running()), None)

    def busy(self) -> bool:
        return self.threads.busy() or (bool(self._loops) and "busy" in map(self._state, self._tasks.all()))

    def _state(self, task: _tasks.Task) -> _tasks.State:
        return "joining" if task in self._calling else _tasks.state(task)

    def is_cancellation(self, call: Call, error: BaseException) -> bool:
        if not call.task:
            return False
        return isinstance(error, asyncio.CancelledError) and call.task.cancelling() > 0

    def dismiss(self, call: Call, error: BaseException, left_behind: bool) -> BaseException:
        """Return what an open call raises when the run is over."""
        if not call.task:
            return error
        if call.task is not self._tasks.root():  # The run reports the error, so asyncio need not.
            call.task.add_done_callback(lambda task: task.cancelled() or task.exception())
        return asyncio.CancelledError() if left_behind else error

    def suspend(self) -> None:
        states: dict[object, _tasks.State] = dict.fromkeys(self.threads.calling, "joining")
        states[self.threads.handler] = "busy" if self.threads.handler_is_busy() else "joining"
        for task in self._tasks.all():
            states[task] = self._state(task) if self._loops else "joining"
        self._suspended = states
        if loop := self.unsettled_loop(None):
            _wakeups.when_settled(loop, self._job, self._note_unwound)

    def _note_unwound(self) -> None:
        self._unwound = True
        root = self._tasks.root()
        if root and not root.done() and _tasks.state(root) == "locked":
            # It waits for an event or a queue, which a suspended branch will never fill.
            root.get_loop().call_later(_LOCKED_SECONDS, _tasks.awaited(root).cancel)

    def is_late(self, task: _tasks.Task | None) -> bool:
        """Report, once, that the calling branch has gone on after the suspension, and not because of it."""
        states = self._suspended
        if states is None or isinstance(sys.exception(), Suspended) or (task and task.cancelling()):
            return False
        if task:
            state = next((states[one] for one in self._tasks.lineage(task) if one in states), "locked")
        else:
            state = states.get(threading.current_thread(), "busy")
        late = state == "busy" or (state == "locked" and self._unwound)
        if late:
            self._suspended = None
        return late

    def handler_is_late(self) -> bool:
        return self.is_late(self._tasks.root())
