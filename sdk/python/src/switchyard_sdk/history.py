"""What a caller can read of a task's steps, its log and its streams."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import msgspec

from . import _wire
from ._encoded import _envelope, _texts
from ._encoded._info import STREAM, role_in_journal
from ._json._times import datetime
from .errors import InvalidArguments, ValueUnavailable

if TYPE_CHECKING:
    from .handle import Handle

_WAIT_SECONDS = 20

_log = logging.getLogger("switchyard")


class StepInfo(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of a task's journal."""

    name: str
    type: str
    """run, sleep, receive, next_message, gather, add, finish, signal, message, or child for each task of a gather."""
    state: str
    """completed, failed, retrying, waiting or abandoned."""
    value: Any
    """As plain JSON. It needs the right `payloads`."""
    error_type: str
    error: str
    """The message of its last error, even if it has overcome that."""
    signal: str
    """The one that has ended a wait."""
    child_id: str
    child_queue: str
    attempts: int
    started_at: datetime | None
    ended_at: datetime | None
    deadline: datetime | None
    order: int = 0
    """Steps are numbered from 1 as they end."""
    failures: int = 0
    """How many of its own attempts have failed."""
    value_error: str = ""
    """Why the app's codecs cannot decode the value, which is then None."""
    former_name: str = ""
    """What `Steps.renamed` had declared when it was recorded."""
    addressee: str = ""
    """For a signal that was sent to an address, the name of that wait."""


class LogLine(msgspec.Struct, kw_only=True):
    """A line of a task's log."""

    number: int
    """Pass it as the cursor to go on after this line."""
    text: str = ""
    level: str = ""
    time: datetime | None = None
    step: str = ""
    attempt: int = 0
    dropped: int = 0
    """How many lines are missing just before this one."""
    run: int = 0
    """Lines of one step with another `run` or `step_attempt` are from another call of its function."""
    step_attempt: int = msgspec.field(default=0, name="stepAttempt")
    value_error: str = ""
    """Why an encoded line cannot be decoded. Its text is then "(encrypted)"."""


class StreamEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One write to a stream."""

    number: int
    """Pass it as the cursor to go on after this entry."""
    value: Any
    """As plain JSON."""
    time: datetime | None = None
    attempt: int = 0
    step: str = ""
    """The one that wrote it, if any."""
    restarted: bool = False
    """This step, or without one the handler, has started again. Discard the earlier entries with the same `step`."""
    dropped: int = 0
    """How many entries are missing just before this one."""


class _StoredEntry(StreamEntry, frozen=True, kw_only=True):
    value: _wire.Value


class _StreamPage(msgspec.Struct):
    entries: list[_StoredEntry] = []
    cursor: int = 0
    more: bool = False
    done: bool = False
    warning: str = ""


class _Page(msgspec.Struct):
    lines: list[LogLine] = []
    cursor: int = 0
    more: bool = False
    done: bool = False


_decode_page = msgspec.json.Decoder(_Page, strict=False).decode
_decode_stream_page = msgspec.json.Decoder(_StreamPage, strict=False).decode


def steps(handle: Handle[Any]) -> Iterator[StepInfo]:
    token = ""
    while True:
        path = handle._path("/steps?" + urlencode({"key": handle.key, "pageToken": token}))
        page: _wire.Journal = handle._app.client.transport.json("GET", path, into=_wire.Journal)
        if codecs := handle._app._codecs:
            for step in page.steps:
                step.value = codecs.decode_or_defer(step.value, role_in_journal(step.type))
                step.error = step.error and _texts.readable_error(codecs, step.error)
        yield from map(_info, page.steps)
        if not (token := page.next_page_token):
            return


def _info(step: _wire.Step) -> StepInfo:
    error = step.error or _wire.ErrorParts()
    child = step.task or _wire.Ref("")
    value, value_error = _wire.plain_or_error(step.value)
    return StepInfo(
        name=step.name,
        type=step.type.removeprefix("STEP_TYPE_").lower(),
        state=step.state.removeprefix("STEP_STATE_").lower(),
        value=value,
        value_error=value_error,
        error_type=error.type,
        error=error.message,
        signal=step.signal,
        order=step.order,
        failures=step.failures,
        former_name=step.former_name,
        child_id=child.id,
        child_queue=child.queue,
        **msgspec.structs.asdict(step.details or _wire.StepDetails()),
    )


class LogReader:
    def __init__(self, handle: Handle[Any], cursor: int, follow: bool) -> None:
        if not isinstance(cursor, int):
            raise InvalidArguments(f"the cursor must be the number of a line, not {cursor!r}")
        self._handle = handle
        self._wait = _WAIT_SECONDS if follow else 0
        self._cursor = self._last = cursor
        self.done = False

    def read(self) -> list[LogLine]:
        handle = self._handle
        transport = self._handle._app.client.transport
        query = urlencode({"key": handle.key, "cursor": self._cursor, "wait": f"{self._wait}s"})
        page = transport.parse(transport.request("GET", handle._path("/log?" + query), wait=self._wait), _decode_page)
        for line in page.lines:
            line.dropped = line.number - self._last - 1 if self._last >= 0 else 0
            self._last = line.number
            line.text, line.value_error = _texts.decode_line(handle._app._codecs, line.text)
        self._cursor = page.cursor
        self.done = page.done or not (self._wait or page.more)
        return page.lines


class StreamReader:
    def __init__(self, handle: Handle[Any], name: str, cursor: int, follow: bool) -> None:
        if not isinstance(name, str):
            raise InvalidArguments(f"expected the name of a stream, got {name!r}")
        if not isinstance(cursor, int):
            raise InvalidArguments(f"the cursor must be the number of an entry, not {cursor!r}")
        self._handle = handle
        self._name = name
        self._wait = _WAIT_SECONDS if follow else 0
        self._cursor = cursor
        self.done = False

    def read(self) -> list[StreamEntry]:
        handle = self._handle
        transport = handle._app.client.transport
        query = urlencode({"key": handle.key, "stream": self._name, "cursor": self._cursor, "wait": f"{self._wait}s"})
        answer = transport.request("GET", handle._path("/stream?" + query), wait=self._wait)
        page = transport.parse(answer, _decode_stream_page)
        if page.warning:
            _log.warning("%s", page.warning)
        self._cursor = page.cursor
        self.done = page.done or not (self._wait or page.more)
        return [StreamEntry(**msgspec.structs.asdict(e) | {"value": self._decode(e.value)}) for e in page.entries]

    def _decode(self, stored: _wire.Value) -> Any:
        if codecs := self._handle._app._codecs:
            return codecs.decode(stored, STREAM).decode()
        if _envelope.parse(stored):
            raise ValueUnavailable(f'stream "{self._name}" {_envelope.NO_CODECS}')
        return stored.decode()
