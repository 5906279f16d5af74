"""What a task has recorded, and what one run has used of it. It does no I/O and reads no clock."""

import re
import zlib
from collections.abc import Iterable

import msgspec

from .. import _wire
from ..errors import InvalidStep, NotRetryable

RUN = "STEP_TYPE_RUN"
SLEEP = "STEP_TYPE_SLEEP"
RECEIVE = "STEP_TYPE_RECEIVE"
GATHER = "STEP_TYPE_GATHER"
ADD = "STEP_TYPE_ADD"
CHILD = "STEP_TYPE_CHILD"
COMPLETED, FAILED = FINISHED = "STEP_STATE_COMPLETED", "STEP_STATE_FAILED"
NEXT_MESSAGE = "STEP_TYPE_NEXT_MESSAGE"
CONTINUE = "STEP_TYPE_CONTINUE"
FINISH = "STEP_TYPE_FINISH"
WAITING = "STEP_STATE_WAITING"
RETRYING = "STEP_STATE_RETRYING"
ABANDONED = "STEP_STATE_ABANDONED"
WAITS = SLEEP, RECEIVE, NEXT_MESSAGE, GATHER
TIMEOUT, LATE = _OWN = "switchyard:timeout ", "switchyard:late "
"""How the names of the SDK's own entries begin."""

_MAX_LABEL = 40
_NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")


def misuse(name: object, problem: object) -> NotRetryable:
    """Return the error for what another attempt would do again."""
    message = f'step "{name!s:.255}": {problem}'.encode(errors="backslashreplace").decode()
    return NotRetryable(message, type="InvalidStep")


def misfit(name: str, problem: str) -> InvalidStep:
    """Return the error for an entry that another version of the handler may understand."""
    return InvalidStep(f'step "{name}": {problem}')


def _is_name(name: object) -> bool:
    if isinstance(name, str) and name.isascii():
        return 0 < len(name) <= 255 and name.isprintable()
    return isinstance(name, str) and _NAME.fullmatch(name) is not None and len(name.encode()) <= 255


def check_name(name: object) -> None:
    if not _is_name(name):
        raise misuse(name, "a name is a string of 1 to 255 bytes, without control characters")


def label(step: str) -> str:
    """Return what stands for a step in the names of the SDK's own entries."""
    if len(step) <= _MAX_LABEL:
        return step
    return f"{step[:_MAX_LABEL]}~{zlib.crc32(step.encode(errors='replace')):08x}"


def place_after(order: int, own: _wire.Step) -> float:
    """The fraction puts an entry of the SDK between two outcomes, and behind those that were recorded before it."""
    return order + own.order / (own.order + 1)


def has_outcome(entry: _wire.Step) -> bool:
    """That a step is due for another attempt of its own counts too."""
    return entry.state in (COMPLETED, FAILED, ABANDONED) or (entry.state == RETRYING and entry.order > 0)


class Journal:
    def __init__(self, first: _wire.Journal) -> None:
        self.entries: dict[str, _wire.Step] = {}
        self.children: dict[str, list[_wire.Step]] = {}
        self.renamed: dict[str, str] = {}
        """The names of entries by their former names."""
        self.used: set[str] = set()
        self._used_formerly: set[str] = set()
        """The former names of the used steps."""
        self.waiting: set[str] = set()
        self.next_page = first.next_page_token
        self.first_order = first.order or 0
        self.linger = _wire.seconds(first.linger) or 0
        self._epoch = first.epoch
        self._unused: set[str] = set()
        self._gone_on = False
        self.extend(first.steps)

    @property
    def replaying(self) -> bool:
        return not self._gone_on and bool(self._unused or self.next_page)

    @property
    def size(self) -> int:
        """A step that has taken the fast path is only among the used ones."""
        return len(self.used.union(self.entries)) + sum(map(len, self.children.values()))

    def first_left_out(self) -> str | None:
        """Return a function that an earlier run has completed, and that this one has not called."""
        uncalled = (self.entries[name] for name in self._unused - self.used)
        completed = [(one.order, one.name) for one in uncalled if one.type == RUN and one.state == COMPLETED]
        return min(completed)[1] if completed else None

    def go_on(self) -> None:
        self._gone_on = True

    def extend(self, steps: Iterable[_wire.Step]) -> list[_wire.Step]:
        """Return those that say something new."""
        new = []
        children: dict[str, list[_wire.Step]] = {}
        for step in steps:
            if step.type == CHILD:  # Its gather may be on the page before.
                (children if step.name in children else self.children).setdefault(step.name, []).append(step)
                continue
            if step.type == GATHER:
                children[step.name] = []
            old = self.entries.get(step.name)
            if not (old and old.order and old.order == step.order and old.state == step.state):
                self._put(step)
                new.append(step)
        self.children.update(children)
        return new

    def _put(self, step: _wire.Step) -> None:
        self.entries[step.name] = step
        if step.former_name:
            self.renamed[step.former_name] = step.name
        if step.type == SLEEP and step.name.startswith(_OWN):
            self.used.add(step.name)
        if step.state == WAITING:
            self.waiting.add(step.name)
        else:
            self.waiting.discard(step.name)
        if step.state in FINISHED and step.name not in self.used:
            self._unused.add(step.name)

    def completed(self, record: _wire.Record, order: int) -> _wire.Step:
        """Return the entry of a function's value, which the server does not send back."""
        entry = _wire.Step(record.name, RUN, COMPLETED, record.value, epoch=self.epoch_of(record.name), order=order)
        entry.former_name = record.former_name
        return entry

    def is_abandoned(self, name: str) -> bool:
        return name in self.entries and self.entries[name].state == ABANDONED

    def was_relied_on(self, name: str) -> bool:
        """Report whether an earlier run has got a function's outcome: it began later steps without abandoning it."""
        entry = self.entries.get(name)
        if not (entry and entry.type == RUN and entry.state in FINISHED and 0 < entry.order <= self.first_order):
            return False
        later = (self.entries[other].order > entry.order for other in self._unused - self.used)
        return any(later) or not self.waiting <= self.used

    def close(self, name: str) -> None:
        """The call is over. Only the server needs the value from now on."""
        self._unused.discard(name)
        if name in self.entries and self.entries[name].value:
            self.entries[name] = msgspec.structs.replace(self.entries[name], value=None)

    def use_if_new(self, name: str) -> bool:
        """Begin a step that has no entry, unless the replay has outcomes left."""
        if self._unused or not _is_name(name) or name in self.used or name in self.entries:
            return False
        if name in self._used_formerly:
            return False
        self.used.add(name)
        self._gone_on = True
        return True

    def use(self, name: str, type: str, identity: str) -> _wire.Step | None:
        check_name(name)
        if name in self.used:
            raise misuse(name, "the name is used twice in one run; in a loop, put an index into it")
        if identity in self._used_formerly or identity in self.used:
            raise misuse(name, f'this run has already used its former name "{identity}"')
        self.used.add(name)
        if identity != name:
            self._used_formerly.add(identity)
        entry = self.entries.get(name)
        if entry and entry.type != type:
            raise misfit(name, f"it is recorded as {entry.type}, not as {type}; give it another name")
        return entry

    def epoch_of(self, name: str) -> int:
        return self.entries[name].epoch if name in self.entries else self._epoch
