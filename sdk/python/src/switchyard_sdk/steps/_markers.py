"""Keeps late calls in the journal, so that a replay waits for them. It does no I/O and reads no clock.

A call is late if it begins beside an open one for a reason that the journal does not show, such as an ordinary timer.
Its marker is an abandoned sleep:

    switchyard:late STEP after 7    the handler has called STEP before it got any outcome with an order above 7
"""

import re
from typing import NamedTuple

from .. import _wire
from . import _journal as j

MAX_MARKERS = 100
MAX_ENTRIES = 9000
_NAME = re.compile(rf"{j.LATE}(.+) after (\d+)")


class Marker(NamedTuple):
    after: float
    label: str
    elapsed: float


class Markers:
    def __init__(self, journal: j.Journal) -> None:
        self.uncalled: dict[str, Marker] = {}
        self._journal = journal
        self._labels: set[str] = set()

    def load(self) -> None:
        for entry in self._journal.entries.values():
            if entry.state == j.ABANDONED and (match := _NAME.fullmatch(entry.name)):
                after = j.place_after(int(match[2]), entry)
                self.uncalled[match[1]] = Marker(after, match[1], _wire.seconds(entry.elapsed) or 0)
        self._labels.update(self.uncalled)

    def called(self, name: str) -> None:
        if self.uncalled:
            self.uncalled.pop(j.label(name), None)

    def holding(self, order: float) -> Marker | None:
        """Return the first marker whose call has to come before the outcome with this order."""
        first = min(self.uncalled.values(), default=None)
        return first if first and first.after < order else None

    def give_up(self) -> None:
        self.uncalled.clear()

    def mark(self, name: str, after: int, elapsed: float) -> _wire.Record | None:
        """Return the record for a late call, unless it has one or there is no room."""
        label = j.label(name)
        if label in self._labels or len(self._labels) >= MAX_MARKERS or self._journal.size >= MAX_ENTRIES:
            return None
        self._labels.add(label)
        marker = f"{j.LATE}{label} after {after}"
        return _wire.Record(name=marker, type=j.SLEEP, abandoned=True, elapsed=_wire.duration(elapsed))
