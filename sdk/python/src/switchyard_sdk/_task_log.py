"""From what a handler logs to the lines of its task's log."""

from __future__ import annotations

import abc
import contextlib
import logging
import os
from collections import deque
from collections.abc import Sequence
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from . import _wire
from ._encoded import _job_values, _texts
from ._running import current, inside

if TYPE_CHECKING:
    from .job import Job

MAX_BYTES = 256 << 10
_MAX_LINE = 8 << 10
_LINE_OVERHEAD = 64
_LEVELS = "debug", "debug", "info", "warn", "error"

_log = logging.getLogger("switchyard.task")
# What a codec logs while it encodes a line would have to be encoded in turn.
_encoding: ContextVar[bool] = ContextVar("switchyard.encoding_line", default=False)


class LogHost(abc.ABC):
    """A host that can keep logs."""

    log_level: int | None = None
    """None if it keeps none."""

    @abc.abstractmethod
    def log(self, job: Job, line: _wire.Line) -> None: ...


class Capture(logging.Handler):
    """Keeps the records of handlers, except those of this package."""

    def handle(self, record: logging.LogRecord) -> bool:
        job = current.get(None)
        if job and str(record.name).partition(".")[0] != "switchyard" and (host := _log_host(job, record.levelno)):
            with contextlib.suppress(Exception):  # The program's own handlers complain of a bad format.
                host.log(job, _line(job, self.format(record), record.levelno))
        return True


def is_private(record: logging.LogRecord) -> bool:
    """Report whether a record is a handler's, whose worker keeps logs and encodes them."""
    job = current.get(None)
    if job is None or str(record.name).partition(".")[0] == "switchyard":
        return False
    return isinstance(job._host, LogHost) and job._host.log_level is not None and _job_values.hides_texts(job)


def write(job: Job, text: str, level: int) -> None:
    if host := _log_host(job, level):
        host.log(job, _line(job, text, level))
    if not _job_values.hides_texts(job):
        _log.log(level, "%s", text, stacklevel=3)


def warn(job: Job, text: str) -> None:
    """Write a warning of this package. It quotes no value, so the worker always prints it."""
    write(job, text, logging.WARNING)
    if _job_values.hides_texts(job):
        _log.warning("%s", text)


def _log_host(job: Job, level: int) -> LogHost | None:
    host = job._host
    if not isinstance(host, LogHost) or host.log_level is None or level < host.log_level or _encoding.get():
        return None
    return None if level < logging.WARNING and job._task.journal and job.steps._run.journal.replaying else host


def _line(job: Job, text: str, level: int) -> _wire.Line:
    token = _encoding.set(True)
    try:
        stored = _job_values.stored_line(job, _texts.cut(text, _MAX_LINE))
    finally:
        _encoding.reset(token)
    step = inside.get()
    line = _wire.Line(stored, _LEVELS[min(level // 10, 4)], datetime.now(UTC))
    if step and step.job is job:
        line.step = step.name
        line.step_attempt = step.attempt
    return line


class LogBuffer:
    """The newest lines of a task that are not sent yet."""

    def __init__(self, lease_token: str) -> None:
        self.lease_token = lease_token
        self.lines: deque[_wire.Line] = deque()
        self.size = self.dropped = 0
        self.id = os.urandom(8).hex()
        self.restarted = False
        """They are the first of another run under the same lease."""
        self.following: LogBuffer | None = None

    def append(self, line: _wire.Line) -> None:
        self.lines.append(line)
        self.size += _size(line)
        while self.size > MAX_BYTES:
            self.size -= _size(self.lines.popleft())
            self.dropped += 1


def body(buffers: Sequence[LogBuffer]) -> bytes:
    return _wire.encode({"batches": list(map(_batch, buffers))})


def _batch(buffer: LogBuffer) -> dict[str, object]:
    batch = {"leaseToken": buffer.lease_token, "lines": list(buffer.lines), "dropped": buffer.dropped, "id": buffer.id}
    return batch | {"restarted": True} if buffer.restarted else batch


def _size(line: _wire.Line) -> int:
    return len(line.text.encode()) + len(line.step) + _LINE_OVERHEAD
