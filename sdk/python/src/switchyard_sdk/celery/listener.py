"""Receives the broadcasts or replies of one short-lived queue. Each is delivered at most once."""

import contextlib
import os
import socket
import threading
import time
from collections import deque
from collections.abc import Callable

from .. import _wire
from .._execution.report import Outcome
from .._transport._http import retryable
from .._transport._pool import Interrupt
from .._transport._retries import backoff
from ..errors import ServerError
from . import messages
from .broadcast import LIFETIME, Binding, Broadcast
from .outbox import Outbox

_POLL_WAIT = LIFETIME / 6
_POLL_TASKS = 100
_MAX_WAITING = 10_000
_STOP_SECONDS = 2


class Listener:
    """It gets all that is sent once it exists. `wake` is called, from any thread, when `waiting` grows."""

    def __init__(self, broadcast: Broadcast, address: str, bindings: list[Binding], wake: Callable[[], None]) -> None:
        self.pid = os.getpid()
        self.waiting: deque[messages.Message] = deque(maxlen=_MAX_WAITING)
        self._broadcast = broadcast
        self._address = address
        self._bindings = bindings
        self._wake = wake
        self._http = broadcast.app.client.transport
        self._outbox = Outbox(self._http)
        self._stop = Interrupt()
        self._closed = threading.Event()
        self._receive(0, None)  # A refusal reaches the caller.
        broadcast.bind(address, bindings)
        self._thread = threading.Thread(target=self._listen, name="switchyard-listen", daemon=True)
        self._thread.start()

    def close(self) -> None:
        if self.pid == os.getpid():
            self._closed.set()
            self._stop.fire()
            self._thread.join(_STOP_SECONDS)

    def _listen(self) -> None:
        bound_at = time.monotonic()
        failures = 0
        while not self._closed.is_set():
            try:
                if failures or time.monotonic() - bound_at > LIFETIME / 4:
                    self._broadcast.bind(self._address, self._bindings)
                    bound_at = time.monotonic()
                self._receive(_POLL_WAIT, self._stop)
                failures = 0
            except ServerError as error:
                failures += 1
                if failures > 1 and not retryable(error):
                    self._broadcast.warn(error)
                self._closed.wait(error.retry_after or backoff(failures))
        with contextlib.suppress(ServerError):  # The bindings expire anyway.
            self._broadcast.unbind(self._address, self._bindings)
        self._outbox.flush()

    def _receive(self, wait: float, stop: Interrupt | None) -> None:
        queue = self._broadcast.queue
        request = {
            "identity": f"{socket.gethostname()}:{self.pid}",
            "kinds": [self._address],
            "onlyKinds": True,
            "maxTasks": _POLL_TASKS,
            "wait": _wire.duration(wait),
        }
        path = self._http.path(queue, "/tasks:poll")
        data = self._http.request("POST", path, _wire.encode(request), wait=wait, interrupt=stop)
        for task in self._http.parse(data, _wire.decode_polled).tasks:
            if message := messages.from_task(task):
                self.waiting.append(message)
                self._wake()
            self._outbox.add(queue, task, Outcome(0, "completed"))
