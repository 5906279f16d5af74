"""Erasing tasks in every state, also from the disks."""

from __future__ import annotations

import builtins
import time
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Unpack
from urllib.parse import quote, urlencode
lazy import asyncio

import msgspec

from . import _selection, _threads, _wire
from ._ids import new_id
from ._json._times import datetime
from ._selection import ErasureSelection
from ._transport._http import retryable
from .errors import InvalidArguments, ServerError, SwitchyardError
from .handle import until

if TYPE_CHECKING:
    from .app import App

_FIRST_PAUSE = 0.005
_LAST_PAUSE = 0.5
_OUTAGE_SECONDS = 60


class ErasureGap(_wire.Message):
    """Something that an erasure has left, and that may belong to what it was to erase."""

    reason: str = ""
    """A name such as "unreadable" or "added_later". Every erasure has the gap "outside"."""
    queue: str = ""
    count: int = 0
    description: str = ""
    """It tells people what to do."""
    task_ids: tuple[str, ...] = ()
    """Up to 20 of its tasks, if it is about tasks."""

    def __post_init__(self) -> None:
        self.reason = self.reason.removeprefix("ERASURE_GAP_REASON_").lower()


class PendingMember(_wire.Message):
    """A member of the store that has yet to clean its files."""

    replica_set: str = ""
    member: str = ""
    status: str = ""


class Erasure(_wire.Message):
    """The progress or the outcome of an erasure. It never has the filter."""

    id: str
    state: str
    """running, cleaning (no answer has the tasks), done (no file has them), stopping, stopped, or failed (dry runs)."""
    dry_run: bool = False
    history_only: bool = False
    erased: int = 0
    """The tasks that it has erased, or in a dry run would."""
    cancelled: int = 0
    """How many of those had not ended."""
    related: int = 0
    """How many of those were not selected, but are children, failure handlers or dead letters of tasks that were."""
    objects: int = 0
    """The number of offloaded objects that the tasks named; see `Erasures.objects`."""
    gaps: tuple[ErasureGap, ...] = ()
    pending: tuple[PendingMember, ...] = ()
    problem: str = ""
    """What holds it up at the moment, or why it has failed."""
    pass_number: int = msgspec.field(default=0, name="pass")
    """It reads the namespace in passes, each of about `total` tasks. The current one has `examined` so many."""
    examined: int = 0
    total: int = 0
    digest: str = ""
    """The SHA-256 of the selection. The audit log has the same."""
    started_by: str = ""
    started_at: datetime | None = None
    erased_at: datetime | None = None
    ended_at: datetime | None = None

    def __post_init__(self) -> None:
        self.state = self.state.removeprefix("ERASURE_STATE_").lower()


class ErasureIncomplete(SwitchyardError):
    """An erasure was stopped, or a dry run has failed. `erasure` says how far it got."""

    def __init__(self, erasure: Erasure) -> None:
        how = "was stopped" if erasure.state == "stopped" else f"has failed: {erasure.problem}"
        super().__init__(f"erasure {erasure.id} {how}")
        self.erasure = erasure


class _Answer(_wire.Message):
    erasure: Erasure
    objects: tuple[str, ...] = ()
    next_page_token: str = ""


class _Page(_wire.Message):
    erasures: tuple[Erasure, ...] = ()
    next_page_token: str = ""


def _ended(erasure: Erasure) -> bool:
    return erasure.ended_at is not None


def _counted(erasure: Erasure) -> bool:
    """Whether its counts, gaps and objects are final."""
    return erasure.state == "cleaning" or _ended(erasure)


def _complete(erasure: Erasure) -> Erasure:
    if erasure.state in ("stopped", "failed"):
        raise ErasureIncomplete(erasure)
    return erasure


class _Wait:
    """Reads an erasure until it has reached a state. It outlasts a failover."""

    def __init__(self, erasures: Erasures, id: str, reached: Callable[[Erasure], bool], end: float) -> None:
        self._get = partial(erasures.get, id)
        self._id = id
        self._reached = reached
        self._end = end
        self._answered_at = time.monotonic()
        self._pause = _FIRST_PAUSE
        self._state = "in an unknown state"

    def run(self) -> Erasure:
        while (erasure := self._poll()) is None:
            time.sleep(self._next_pause())
        return erasure

    async def run_async(self) -> Erasure:
        while (erasure := await _threads.call(self._poll)) is None:  # noqa: ASYNC110 - The server sends no event.
            await asyncio.sleep(self._next_pause())
        return erasure

    def _poll(self) -> Erasure | None:
        try:
            erasure = self._get()
        except ServerError as error:
            if retryable(error) and time.monotonic() - self._answered_at < _OUTAGE_SECONDS:
                return None
            error.add_note(f"while waiting for erasure {self._id}")
            raise
        self._answered_at = time.monotonic()
        reasons = [erasure.problem, *(f"{m.member or m.replica_set}: {m.status}" for m in erasure.pending)]
        self._state = "; ".join(filter(None, [erasure.state, *reasons]))
        return erasure if self._reached(erasure) else None

    def _next_pause(self) -> float:
        left = self._end - time.monotonic()
        if left <= 0:
            raise TimeoutError(f"erasure {self._id} goes on, and is {self._state}")
        self._pause = min(2 * self._pause, _LAST_PAUSE)
        return min(self._pause, left)


class Erasures:
    """The erasures of an app's namespace. All calls need the right `manage` on all of its queues."""

    def __init__(self, app: App) -> None:
        self._app = app

    def erase(
        self,
        *,
        dry_run: bool = False,
        history_only: bool = False,
        erasure_id: str | None = None,
        wait: bool = True,
        timeout: float | timedelta | None = None,
        **selection: Unpack[ErasureSelection],
    ) -> Erasure:
        """Remove all content of the selected tasks, and of their children, failure handlers and dead letters.

        It cancels those that have not ended, and cannot be undone. A condition that is empty or None is an error.
        It returns once no answer of the server has the tasks, with the final counts; with `wait=False`, at once.
        The method `wait` then waits until they are gone from the disks too.

        `history_only` removes only ended tasks, as if their retention were over. It cancels nothing, and leaves their
        relatives. `added_before` then applies to their ends too.

        `dry_run` only counts. `erasure_id` makes the call safe to repeat; it stays on record, so it should not name a
        person. After a TimeoutError, the erasure goes on. If it is stopped, the call raises ErasureIncomplete.
        """
        end = until(timeout)
        erasure = self._start(dry_run, history_only, erasure_id, selection)
        return _complete(_Wait(self, erasure.id, _counted, end).run() if wait else erasure)

    async def erase_async(
        self,
        *,
        dry_run: bool = False,
        history_only: bool = False,
        erasure_id: str | None = None,
        wait: bool = True,
        timeout: float | timedelta | None = None,
        **selection: Unpack[ErasureSelection],
    ) -> Erasure:
        """Like `erase`, for asyncio."""
        end = until(timeout)
        erasure = await _threads.call(partial(self._start, dry_run, history_only, erasure_id, selection))
        return _complete(await _Wait(self, erasure.id, _counted, end).run_async() if wait else erasure)

    def get(self, id: str) -> Erasure:
        """Return an erasure. A namespace remembers its last 1,000."""
        return self._call("GET", _path(id)).erasure

    async def get_async(self, id: str) -> Erasure:
        """Like `get`, for asyncio."""
        return await _threads.call(partial(self.get, id))

    def wait(self, id: str, timeout: float | timedelta | None = None) -> Erasure:
        """Return an erasure once no file has its tasks, which takes as long as a member of the store is down.

        Raises ErasureIncomplete if it was stopped, and TimeoutError if it goes on after `timeout`.
        """
        return _complete(_Wait(self, id, _ended, until(timeout)).run())

    async def wait_async(self, id: str, timeout: float | timedelta | None = None) -> Erasure:
        """Like `wait`, for asyncio."""
        return _complete(await _Wait(self, id, _ended, until(timeout)).run_async())

    def stop(self, id: str) -> Erasure:
        """Make an erasure select no more tasks, and return at once.

        It still erases the relatives of those that it has erased, and waits up to a minute for their workers. They may
        all remain in files.
        """
        return self._call("POST", _path(id) + ":stop", {}).erasure

    async def stop_async(self, id: str) -> Erasure:
        """Like `stop`, for asyncio."""
        return await _threads.call(partial(self.stop, id))

    def list(self) -> builtins.list[Erasure]:
        """List the erasures and dry runs, the newest first."""
        transport = self._app.client.transport
        erasures: builtins.list[Erasure] = []
        token = ""
        while True:
            query = urlencode({"pageSize": 1000, "pageToken": token})
            page: _Page = transport.json("GET", f"{transport.root}/erasures?{query}", into=_Page)
            erasures.extend(page.erasures)
            if not (token := page.next_page_token):
                return erasures

    async def list_async(self) -> builtins.list[Erasure]:
        """Like `list`, for asyncio."""
        return await _threads.call(self.list)

    def objects(self, id: str) -> Iterator[str]:
        """Yield the names of the offloaded objects that an erasure's tasks named, once it is no longer running.

        The server cannot delete them. Those of a dry run are still in use.
        """
        _Wait(self, id, _counted, until(None)).run()
        token = ""
        while True:
            page = self._objects(id, token)
            yield from page.objects
            if not (token := page.next_page_token):
                return

    async def objects_async(self, id: str) -> AsyncIterator[str]:
        """Like `objects`, for asyncio."""
        await _Wait(self, id, _counted, until(None)).run_async()
        token = ""
        while True:
            page = await _threads.call(partial(self._objects, id, token))
            for name in page.objects:
                yield name
            if not (token := page.next_page_token):
                return

    def _start(self, dry_run: bool, history_only: bool, erasure_id: str | None, selection: ErasureSelection) -> Erasure:
        for option, value in (("dry_run", dry_run), ("history_only", history_only)):
            if not isinstance(value, bool):
                raise InvalidArguments(f"option `{option}`: expected True or False, got {value!r}")
        name = new_id() if erasure_id is None else _checked(erasure_id)
        body = _selection.render(selection) | {"erasureId": name, "dryRun": dry_run, "historyOnly": history_only}
        try:
            return self._call("POST", "/tasks:erase", body).erasure
        except ServerError as error:
            if retryable(error):
                error.add_note(f"the erasure may have started; repeat the call with erasure_id={name!r}")
            raise

    def _objects(self, id: str, token: str) -> _Answer:
        return self._call("GET", _path(id) + "?" + urlencode({"includeObjects": "true", "pageToken": token}))

    def _call(self, method: str, path: str, body: dict[str, Any] | None = None) -> _Answer:
        transport = self._app.client.transport
        return transport.json(method, transport.root + path, body, into=_Answer)


def _checked(id: object) -> str:
    if not isinstance(id, str) or not id.strip("."):
        raise InvalidArguments(f"{id!r} is not the ID of an erasure")
    return id


def _path(id: str) -> str:
    return "/erasures/" + quote(_checked(id), safe="")
