"""The threads of a handler that call steps, and whether they have anything to do.

The futures of a ThreadPoolExecutor show when a branch ends, and whether the handler waits for it. Other threads show
little, so they are only given a moment.
"""

import sys
import threading
from types import FrameType
from typing import Any

from ._step import Call

_POOL_REACTION_SECONDS = 0.5
_OTHER_REACTION_SECONDS = 0.01


class _Branch:
    """What the current thread is working on."""

    def __init__(self) -> None:
        self.thread = threading.current_thread()
        self.future: Any = None
        self._executor: Any = None
        frame: FrameType | None = sys._getframe(1)
        while frame:
            if frame.f_code.co_name == "run" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
                self.future = getattr(frame.f_locals.get("self"), "future", self.future)
                if frame.f_back and frame.f_back.f_code.co_name == "_worker":
                    self._executor = frame.f_back.f_locals.get("executor_reference")
            frame = frame.f_back

    def ended(self) -> bool:
        return bool(self.future.done()) if self.future else not self.thread.is_alive()

    def shows_waiters(self) -> bool:
        """A future with callbacks, as that of asyncio.to_thread, is waited for in another way."""
        return not getattr(self.future, "_done_callbacks", True)

    def is_joined(self) -> bool:
        """Report whether a thread waits for its result, or for the whole pool."""
        if not self.future:
            return False
        waits = self.future._condition._waiters or getattr(self._executor and self._executor(), "_shutdown", False)
        return bool(waits) and not self.future.done()

    def is_raced(self) -> bool:
        """Report whether a thread is blocked on it in `wait` or `as_completed`."""
        waiters = self.future._waiters[:] if self.future else ()
        return any(waiter.event._cond._waiters and not waiter.event.is_set() for waiter in waiters)


class Threads:
    def __init__(self, handler: threading.Thread | None) -> None:
        self.handler = handler
        self.calling: set[threading.Thread] = set()
        self._branches: dict[threading.Thread, _Branch] = {}
        self._last: _Branch | None = None
        """The branch that has got the last outcome."""
        self._reacted = True
        self._joins = False
        """The handler was last seen waiting for a result, and not for the first of several."""
        self._timeout_scale = 1.0

    @property
    def in_use(self) -> bool:
        return bool(self._branches)

    @property
    def reaction_seconds(self) -> float:
        return self._timeout_scale * (_POOL_REACTION_SECONDS if self._sees_handler() else _OTHER_REACTION_SECONDS)

    def enter(self, call: Call) -> None:
        self.calling.add(call.thread)
        if call.thread is not self.handler:
            known = self._branches.get(call.thread)
            self._joins &= known is not None
            if not known or known.ended():
                self._branches[call.thread] = _Branch()
        elif self._branches:
            self._branches = {thread: branch for thread, branch in self._branches.items() if not branch.ended()}
            if not self._branches:
                self._timeout_scale = 1.0

    def leave(self, call: Call) -> None:
        self.calling.discard(call.thread)
        self._last = self._branches.get(call.thread)
        self._reacted = False
        if self._last and self._last.is_raced():
            self._joins = False

    def reacting(self) -> bool:
        """Report whether the last outcome may still be on its way through the handler."""
        if self._reacted or not self._branches:
            return False
        if self._last and not self._last.ended():
            return self._last.thread not in self.calling
        if self._joins and self._last and self._last.thread in self.calling:
            return False  # The pool has a backlog, and the handler takes the results in an order of its own.
        return not self.handler_waits()

    def give_up(self) -> None:
        self._reacted = True
        self._timeout_scale /= 2

    def busy(self) -> bool:
        if any(thread not in self.calling and not branch.ended() for thread, branch in self._branches.items()):
            return True
        return self.handler_is_busy()

    def handler_is_busy(self) -> bool:
        return self._sees_handler() and not self.handler_waits()

    def handler_waits(self) -> bool:
        if self.handler in self.calling:
            return True
        for branch in self._branches.values():
            if (joined := branch.is_joined()) or branch.is_raced():
                self._joins = joined
                return True
        return False

    def _sees_handler(self) -> bool:
        return any(branch.shows_waiters() and not branch.ended() for branch in self._branches.values())
