"""A request that several callers share.

It is answered when all its partitions have answered, and fails if one of them does. So while it is slow or being
retried, its tasks are also sent apart, and a caller whose task gets through waits no longer. IDs make that safe.
"""

import copy
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from .. import _threads, _wire
from .._transport._history import History
from .._transport._http import retryable
from ..errors import ServerError

_MAX_APART = 16
_GRACE_SECONDS = 0.05
_BUSY = ("OVERLOADED", "QUOTA_EXCEEDED")

type Caller = tuple[bytes, _threads.Waiter[_wire.Item]]
Outcome = _wire.Item | Exception


class Shared:
    def __init__(
        self, callers: Sequence[Caller], send_once: Callable[[bytes, float], Outcome], pay: Callable[[], bool]
    ) -> None:
        """`pay` asks the retry budget for a task that is sent apart. The one after a success is free."""
        self._pay = pay
        self._unanswered = dict(enumerate(callers))
        self._apart: defaultdict[int, History] = defaultdict(History)
        """The failed tries of the tasks that were sent apart."""
        self._send_once = send_once
        self._over = threading.Event()
        self._sending_apart = threading.Lock()

    def unanswered(self) -> list[bytes]:
        return [spec for spec, _ in self._unanswered.copy().values()]

    def hedge(self, pause: float) -> None:
        """Send the tasks apart, at growing intervals, until the request is over."""
        while True:
            pause *= 2
            self.send_apart(pause)
            if self._over.wait(pause):
                return

    def send_apart(self, timeout: float) -> None:
        """Try each unanswered task once."""
        with self._sending_apart:
            tasks = deque(self._unanswered.copy().items())
            ended = threading.Semaphore(0)
            threads = min(len(tasks), _MAX_APART)
            for _ in range(threads):
                _threads.start(partial(self._send_each, tasks, timeout, ended))
            for _ in range(threads):
                ended.acquire()

    def finish(self, outcomes: Sequence[Outcome]) -> None:
        """Give the outcomes of the request to those who still wait."""
        self._answer((i, outcome) for i, outcome in enumerate(outcomes) if not isinstance(outcome, Exception))
        self._over.set()
        if self._unanswered:
            with self._sending_apart:  # A task that is on its way may yet be added.
                self._answer((i, self._explain(i, outcome)) for i, outcome in enumerate(outcomes))

    def _explain(self, i: int, outcome: Outcome) -> Outcome:
        if isinstance(outcome, ServerError) and retryable(outcome) and i in self._apart:
            return self._apart[i].explain(outcome)
        return outcome

    def _send_each(self, tasks: deque[tuple[int, Caller]], timeout: float, ended: threading.Semaphore) -> None:
        grace = _GRACE_SECONDS
        succeeded = False
        while tasks and not self._over.is_set() and (succeeded or self._pay()):
            try:
                i, (spec, _) = tasks.popleft()
            except IndexError:
                break
            outcome = self._send_once(spec, timeout)
            succeeded = not isinstance(outcome, Exception)
            if succeeded:
                # A server that is merely slow answers the request now too, and only that tells whether a task was new.
                self._over.wait(grace)
                grace = 0
                self._answer([(i, outcome)])
            elif isinstance(outcome, ServerError):
                self._apart[i].note(outcome)
                if outcome.reason in _BUSY:
                    tasks.clear()
        ended.release()

    def _answer(self, outcomes: Iterable[tuple[int, Outcome]]) -> None:
        # Each caller gets an exception of its own, to which it adds its task's ID.
        _threads.resolve(
            (caller[1], _own(outcome) if isinstance(outcome, ServerError) else outcome)
            for i, outcome in outcomes
            if (caller := self._unanswered.pop(i, None))
        )


def _own(error: ServerError) -> ServerError:
    other = copy.copy(error)
    other.__cause__ = error.__cause__
    return other
