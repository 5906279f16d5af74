"""What a handler writes to a stream."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import msgspec

from . import _threads, _wire
from ._codec import dump
from ._encoded import _info, _job_values
from ._json import _changes
from ._running import inside, step_timed_out
from .errors import Cancelled, InvalidArguments

if TYPE_CHECKING:
    from .job import Job

_MAX_WRITE = 64 << 10
_MAX_NAME = 255
_NOT_IN_NAMES = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")


class Stream:
    """A named sequence of JSON values that others can follow with `Handle.stream`. Get it from `Job.stream`."""

    def __init__(self, job: Job, name: str) -> None:
        if not isinstance(name, str) or _NOT_IN_NAMES.search(name) or not 0 < len(name.encode()) <= _MAX_NAME:
            raise InvalidArguments(f"the name of a stream must have 1 to {_MAX_NAME} bytes, and no control characters")
        self._job = job
        self.name = name

    def __repr__(self) -> str:
        return f"<Stream {self.name!r} of {self._job.queue}/{self._job.id}>"

    def write(self, value: object) -> None:
        """Add a value of up to 64 KiB. This returns before it is stored, and waits only if 1 MiB is unsent.

        The worker stores all values before it records a step or ends the attempt. If it cannot, later writes and the
        attempt fail. A task that is called like a function keeps nothing.
        """
        self._write(self._dump(value))

    async def write_async(self, value: object) -> None:
        """The asynchronous form of `write`."""
        data = self._dump(value)
        sender = self._job._streams
        codecs = _job_values.codecs_of(self._job)
        if (sender is None or sender.has_room) and (codecs is None or codecs.encodes_inline(data)):
            self._write(data)
        else:
            await _threads.call(lambda: self._write(data))

    def flush(self) -> None:
        """Wait until all that the job has written to its streams is stored."""
        if sender := self._job._streams:
            sender.wait()

    async def flush_async(self) -> None:
        """The asynchronous form of `flush`."""
        if sender := self._job._streams:
            await sender.flush(blocking=False)

    def _dump(self, value: object) -> bytes:
        try:
            data = dump(value)
        except (TypeError, ValueError, OverflowError, RecursionError, msgspec.MsgspecError) as error:
            problem = f"a {type(value).__name__} cannot be written as JSON" if self._job._app._codecs else error
            raise InvalidArguments(f'stream "{self.name}": {problem}') from None
        if len(data) > _MAX_WRITE:
            problem = f"the value has {len(data)} bytes, but at most {_MAX_WRITE} are allowed; write it in parts"
            raise InvalidArguments(f'stream "{self.name}": {problem}')
        _changes.warn_of_lost_numbers(f"a stream of {self._job.kind}", value, data)
        return data

    def _write(self, data: bytes) -> None:
        job = self._job
        if job._streams is None:
            return
        if (timed_out := step_timed_out.get()) and timed_out.is_set():
            raise Cancelled("timeout")  # The step's next attempt may be writing by now.
        stored = msgspec.Raw(data)
        if codecs := _job_values.codecs_of(job):
            stored = _job_values.encode(codecs, job, stored, _job_values.info_of(job, _info.STREAM), job.sleep)
        step = inside.get()
        if step and step.job is job:
            job._streams.add(self.name, step.name, step.attempt, _wire.Value(stored))
        else:
            job._streams.add(self.name, "", 0, _wire.Value(stored))
