"""Keeps the timeouts of asyncio in the journal, so that a replay repeats them. It does no I/O and reads no clock.

A timeout is known by the first step that it is around, a slot that sets it apart from others around that step at the
same time, and its number in that slot. There are two kinds of entries, both sleeps:

    switchyard:timeout STEP/SLOT #3              what was left of number 3 at a suspension
    switchyard:timeout STEP/SLOT #1-2 after 7    numbers 1 to 2 have expired after the outcome with the order 7

The second is recorded as abandoned: it is stored only if the handler goes on, and does not reset the task's attempts.
"""

import itertools
import math
import re
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from .. import _wire
from . import _journal as j
from ._order import Order
from ._step import Call
from ._timers import Timer

EXACT_SLEEPS = 10
"""After so many in one slot without the outcome of a step, each is twice as long, or polling would fill the journal."""
_MIN_BACKOFF_SECONDS = 5
_MAX_SLEEP_SECONDS = 364 * 86400
_RANGE = re.compile(r"(.+) #(\d+)-(\d+) after (\d+)")


@dataclass
class Timeout:
    timer: Timer
    call: Call
    slot: str
    number: int
    name: str


@dataclass
class _Range:
    slot: str
    first: int
    last: int
    after: float


class Expiries:
    def __init__(self, journal: j.Journal, order: Order) -> None:
        self.open: dict[str, Timeout] = {}
        self._journal = journal
        self._order = order
        self._by_timer: dict[Timer, Timeout] = {}
        self._latest: dict[str, Timeout] = {}
        self._sleeping: dict[str, Timeout] = {}
        self._sleeps: dict[str, int] = {}
        self._recorded: dict[str, deque[_Range]] = {}
        self._unrecorded: list[_Range] = []
        self._growing: dict[str, _Range] = {}
        self.position = 0
        """The highest order that the handler has been given."""

    @property
    def has_unrecorded(self) -> bool:
        return bool(self._unrecorded)

    def load(self) -> None:
        for entry in self._journal.entries.values():
            if entry.name.startswith(j.TIMEOUT) and (match := _RANGE.fullmatch(entry.name)):
                after = j.place_after(int(match[4]), entry)
                expired = _Range(match[1], int(match[2]), int(match[3]), after)
                self._recorded.setdefault(expired.slot, deque()).append(expired)
                self._order.add_uncalled(_name(expired.slot, expired.first), after)

    def delivered(self, order: int) -> None:
        """The handler has got the outcome of a step."""
        self.position = max(self.position, order)
        self._sleeps.clear()

    def add(self, timer: Timer, call: Call) -> None:
        slots = (f"{j.TIMEOUT}{j.label(str(call.identity))}/{i}" for i in itertools.count(1))
        slot = next(one for one in slots if one not in self._latest or not self._latest[one].timer.active)
        number = self._latest[slot].number + 1 if slot in self._latest else 1
        timeout = Timeout(timer, call, slot, number, _name(slot, number))
        expired = self._range_of(timeout)
        if not expired:
            timeout.name = self._sleep_name(timeout)
        self.open[timeout.name] = self._by_timer[timer] = self._latest[slot] = timeout
        if expired:
            self._order.add_called(timeout.name, expired.after)
        elif entry := self._journal.entries.get(timeout.name):
            self._sleeping[timeout.name] = timeout
            self.learned(entry)

    def learned(self, entry: _wire.Step) -> None:
        if entry.state == j.COMPLETED:
            self._order.add_called(entry.name, entry.order)

    def any_active(self) -> bool:
        while self.open:
            timeout = next(reversed(self.open.values()))
            if timeout.timer.active:
                return True
            self.close(timeout)
        return False

    def around(self, call: Call) -> list[str]:
        """Return the names of the sleeps of the timeouts that the call's own task has begun."""
        return [name for name, one in self.open.items() if one.timer.active and one.timer.owner is call.task]

    def keeps(self, timer: Timer) -> bool:
        """Report whether its expiry goes into the journal."""
        return timer in self._by_timer

    def follows_journal(self, timer: Timer) -> bool:
        """Report whether an entry says when it expires."""
        timeout = self._by_timer.get(timer)
        return timeout is not None and (timeout.name in self._sleeping or self._range_of(timeout) is not None)

    def expire(self, timer: Timer) -> None:
        if not (timeout := self._by_timer.get(timer)):
            return
        entry = self._journal.entries.get(timeout.name)
        if expired := self._range_of(timeout):
            if timeout.number < expired.last:
                self._order.add_uncalled(_name(timeout.slot, timeout.number + 1), expired.after)
        elif entry and entry.state == j.COMPLETED:
            self.position = max(self.position, entry.order)
            self._sleeps[timeout.slot] = self._sleeps.get(timeout.slot, 0) + 1
        else:
            self._note(timeout)
        self.close(timeout)

    def close(self, timeout: Timeout) -> None:
        del self.open[timeout.name]
        del self._by_timer[timeout.timer]
        self._order.remove(timeout.name)

    def earliest(self) -> float:
        """Return when the first timeout without a sleep is due."""
        return min((timeout.timer.when for timeout in self._without_sleep()), default=math.inf)

    def begin_sleeps(self, now: float) -> Iterator[_wire.Record]:
        for timeout in self._without_sleep():
            left = max(timeout.timer.when - now, 0)
            if (excess := self._sleeps.get(timeout.slot, 0) - EXACT_SLEEPS) >= 0:
                left = max(left, _MIN_BACKOFF_SECONDS) * 2 ** (excess + 1)
            if left <= _MAX_SLEEP_SECONDS:
                self._sleeping[timeout.name] = timeout
                yield _wire.Record(name=timeout.name, type=j.SLEEP, wait=_wire.duration(left))

    def take_records(self) -> list[_wire.Record]:
        """Return the records of new expiries, and those that abandon the sleeps of timeouts that are over."""
        if not (self._unrecorded or self._sleeping):
            return []
        names = [f"{one.slot} #{one.first}-{one.last} after {one.after}" for one in self._unrecorded]
        self._unrecorded.clear()
        self._growing.clear()
        for name in [name for name, timeout in self._sleeping.items() if not timeout.timer.active]:
            del self._sleeping[name]
            if name in self._journal.waiting or name not in self._journal.entries:
                names.append(name)
        return [_wire.Record(name=name, type=j.SLEEP, abandoned=True) for name in names]

    def _sleep_name(self, timeout: Timeout) -> str:
        """A timeout can outlive its abandoned sleep, after a redrive or a change of the code. It then gets another."""
        names = (f"{timeout.name} ({i})" if i > 1 else timeout.name for i in itertools.count(1))
        return next(name for name in names if not self._journal.is_abandoned(name))

    def _without_sleep(self) -> list[Timeout]:
        return [one for name, one in self.open.items() if one.timer.active and name not in self._sleeping]

    def _range_of(self, timeout: Timeout) -> _Range | None:
        ranges = self._recorded.get(timeout.slot)
        while ranges and ranges[0].last < timeout.number:
            ranges.popleft()
        return ranges[0] if ranges and ranges[0].first <= timeout.number else None

    def _note(self, timeout: Timeout) -> None:
        last = self._growing.get(timeout.slot)
        if last and last.after == self.position and last.last + 1 == timeout.number:
            last.last = timeout.number
        else:
            self._growing[timeout.slot] = _Range(timeout.slot, timeout.number, timeout.number, self.position)
            self._unrecorded.append(self._growing[timeout.slot])


def _name(slot: str, number: int) -> str:
    return f"{slot} #{number}"
