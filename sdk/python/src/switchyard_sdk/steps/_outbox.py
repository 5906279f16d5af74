"""What a run has yet to tell the server. It does no I/O and reads no clock.

One request is under way at a time, so records arrive in their order, and no answer overtakes another.
"""

from typing import NamedTuple

from .. import _wire


class Request(NamedTuple):
    records: list[_wire.Record]
    read_after: int | None = None


class Outbox:
    def __init__(self) -> None:
        self.queued: list[_wire.Record] = []
        self.sending: Request | None = None
        self.abandoned: list[_wire.Record] = []
        """They are recorded only if the handler goes on."""
        self.suspends_after: int | None = None
        """What the last record has said."""
        self.barriers = 0
        """The records that must be stored before a function starts."""

    @property
    def empty(self) -> bool:
        return not (self.queued or self.sending)

    def add(self, record: _wire.Record) -> None:
        self.queued.append(record)
        self.barriers += _is_barrier(record)
        self.suspends_after = None

    def confirm_abandoned(self) -> None:
        for record in self.abandoned:
            self.add(record)
        self.abandoned.clear()

    def suspend_after(self, order: int) -> None:
        if not self.queued:
            self.add(_wire.Record())
        self.queued[-1].suspend_after = self.suspends_after = order

    def take_back_suspension(self, known: int) -> None:
        if self.suspends_after == known:  # With an earlier order, it has no effect any more.
            self.add(_wire.Record())

    def take(self, count: int) -> Request:
        self.sending = Request(self.queued[:count])
        del self.queued[:count]
        return self.sending

    def read(self, after: int) -> Request:
        self.sending = Request([], after)
        return self.sending

    def answered(self, request: Request) -> None:
        self.barriers -= sum(map(_is_barrier, request.records))
        self.sending = None


def _is_barrier(record: _wire.Record) -> bool:
    return record.abandoned or not record.name
