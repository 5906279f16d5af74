"""What a task has recorded, and what one run has used of it. It does no I/O and reads no clock."""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterable

from .. import _wire
from ..errors import InvalidStep, NotRetryable

RUN, SLEEP, RECEIVE = "STEP_TYPE_RUN", "STEP_TYPE_SLEEP", "STEP_TYPE_RECEIVE"
GATHER, ADD, CHILD = "STEP_TYPE_GATHER", "STEP_TYPE_ADD", "STEP_TYPE_CHILD"
COMPLETED, FAILED = FINISHED = "STEP_STATE_COMPLETED", "STEP_STATE_FAILED"

_NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")


def misuse(name: object, problem: object) -> NotRetryable:
    """Return the error for what another attempt would do again."""
    message = f'step "{name!s:.255}": {problem}'.encode(errors="backslashreplace").decode()
    return NotRetryable(message, type="InvalidStep")


def misfit(name: str, problem: str) -> InvalidStep:
    """Return the error for an entry that another version of the handler may understand."""
    return InvalidStep(f'step "{name}": {problem}')


class Journal:
    def __init__(self, first: _wire.Journal) -> None:
        self._epoch = first.epoch
        self._entries: dict[str, _wire.Step] = {}
        self._used: set[str] = set()
        self._unused = 0
        self._gone_on = False
        self.children: dict[str, list[_wire.Step]] = {}
        self.next_page = first.next_page_token
        self.extend(first.steps)

    @property
    def replaying(self) -> bool:
        return not self._gone_on and bool(self._unused or self.next_page)

    def extend(self, steps: Iterable[_wire.Step]) -> None:
        for step in steps:
            if step.type == CHILD:
                self.children.setdefault(step.name, []).append(step)
            else:
                self._entries[step.name] = step
                self._unused += step.state in FINISHED

    def use(self, name: str, type: str) -> _wire.Step | None:
        """Return the entry of a step if it is finished."""
        if not (isinstance(name, str) and _NAME.fullmatch(name) and len(name.encode()) <= 255):
            raise misuse(name, "a name is a string of 1 to 255 bytes, without control characters")
        if name in self._used:
            raise misuse(name, "the name is used twice in one run; in a loop, put an index into it")
        self._used.add(name)
        entry = self._entries.get(name)
        if entry and entry.type != type:
            raise misfit(name, f"it is recorded as {entry.type}, not as {type}; give it another name")
        if entry and entry.state in FINISHED:
            self._unused -= 1
            return entry
        self._gone_on = True
        self.children.pop(name, None)  # They may have changed since.
        return None

    def key(self, task_id: str, name: str) -> str:
        entry = self._entries.get(name)
        return str(uuid.uuid5(uuid.UUID(task_id), f"{entry.epoch if entry else self._epoch}:{name}"))
