"""A process that only renews leases, for a worker without a supervisor. Nothing that its parent runs can hold it up."""

import contextlib
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from collections import defaultdict

import msgspec

from .. import _wire
from .._config import Settings
from .._reasons import LEASE_OVER
from .._transport._http import Transport
from ..errors import ServerError

log = logging.getLogger("switchyard.worker")


class _Start(msgspec.Struct):
    settings: Settings
    lease_time: float
    parent: int


class Renewer:
    """The parent's end. Its methods must not be called concurrently."""

    def __init__(self, settings: Settings, lease_time: float) -> None:
        self._start = _wire.encode(_Start(settings, lease_time, os.getpid())) + b"\n"
        self._held: dict[str, bytes] = {}
        self._process: subprocess.Popen[bytes] | None = None

    def hold(self, queue: str, token: str) -> None:
        self._held[token] = line = f"{token} {queue}\n".encode()
        self._write(line)
        self.revive()

    def drop(self, token: str) -> None:
        if self._held.pop(token, None):
            self._write(f"{token}\n".encode())

    def revive(self) -> None:
        """Start the process, if there are leases and it does not run."""
        if self._held and (self._process is None or self._process.poll() is not None):
            self.close()
            command = [sys.executable, "-P", "-m", __name__]
            env = {"PYTHONPATH": os.pathsep.join(sys.path)}
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, env=os.environ | env, start_new_session=True
            )
            self._write(self._start + b"".join(self._held.values()))

    def close(self) -> None:
        if process := self._process:
            self._process = None
            with contextlib.suppress(OSError), process:
                process.kill()

    def _write(self, data: bytes) -> None:
        if self._process and self._process.stdin:
            with contextlib.suppress(OSError):  # `revive` tells its successor everything.
                self._process.stdin.write(data)
                self._process.stdin.flush()


def main() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # The parent still has tasks to finish.
    start = msgspec.json.decode(sys.stdin.buffer.readline(), type=_Start)
    transport = Transport(start.settings)
    due = dict[str, tuple[str, float]]()
    lock = threading.Lock()

    def read() -> None:
        for line in sys.stdin.buffer:
            token, *queue = line.decode().split()
            with lock:
                if queue:
                    due[token] = queue[0], time.monotonic() + start.lease_time / 4
                else:
                    due.pop(token, None)

    threading.Thread(target=read, daemon=True).start()
    while os.getppid() == start.parent:  # The end of the input would wait for the parent's forks.
        time.sleep(min(start.lease_time / 10, 0.5))
        now = time.monotonic()
        queues = defaultdict(list)
        with lock:
            for token, (queue, at) in due.items():
                if at <= now:
                    queues[queue].append(token)
        for queue, tokens in queues.items():
            answers = _extend(transport, queue, tokens, start.lease_time)
            with lock:
                for token, answer in zip(tokens, answers, strict=True):
                    if token in due and not isinstance(answer, ServerError):
                        due[token] = queue, now + start.lease_time / 4
                    elif isinstance(answer, ServerError) and answer.reason in _OVER and token in due:
                        del due[token]
                        log.warning("a lease in queue %s is over: %s", queue, answer)
    os._exit(0)  # The reader holds the lock of the input.


_OVER = LEASE_OVER | {"QUEUE_NOT_FOUND"}


def _extend(transport: Transport, queue: str, tokens: list[str], lease_time: float) -> list[_wire.Item | ServerError]:
    return transport.batch(
        transport.path(queue, "/tasks:extend"),
        [{"leaseToken": token, "leaseTime": _wire.duration(lease_time)} for token in tokens],
        lambda extensions: _wire.encode({"extensions": extensions}),
        deadline=time.monotonic() + min(lease_time / 2, 5),
    )


if __name__ == "__main__":
    main()
