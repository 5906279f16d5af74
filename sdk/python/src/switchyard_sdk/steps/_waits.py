"""The steps that wait for a time, a signal or a message."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, NamedTuple

from .. import _rules, _wire
from ..job import Job
from . import _types
from ._journal import NEXT_MESSAGE, RECEIVE, SLEEP, Journal
from ._step import Step


class Message(NamedTuple):
    """What `Handle.send` has sent."""

    name: str
    value: Any


class Wait[R]:
    """A wait that has not begun. `Steps.waits` makes it, and `Steps.first` takes it."""

    def __init__(self, step: Step[R]) -> None:
        self._step = step

    def __bool__(self) -> bool:
        raise TypeError(f'the wait "{self._step.name}" has no value yet; pass it to steps.first(...)')


class Sleep(Step[None]):
    type = SLEEP

    def __init__(self, job: Job, name: str, length: object, rule: _rules.Rule = _rules.delay) -> None:
        super().__init__(job, name)
        self._length = length
        self._rule = rule

    async def perform(self, blocking: bool) -> _wire.Record:
        return _wire.Record(wait=self.checked(self._rule, self._length))

    def value(self, entry: _wire.Step, journal: Journal) -> None:
        return None


class ReceiveAny(Step[Any]):
    type = RECEIVE

    def __init__(self, job: Job, name: str, names: Iterable[str], timeout: object) -> None:
        super().__init__(job, name)
        self._names = names
        self._types = names if isinstance(names, Mapping) else {}
        self._timeout = timeout

    async def perform(self, blocking: bool) -> _wire.Record:
        names = self.checked(_names, self._names)
        for annotation in self._types.values():  # A bad one must not fail only after the wait.
            _types.of_type(self.name, annotation)
        return _wire.Record(wait=self.checked(optional_delay, self._timeout), signals=names)

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        if not entry.signal:
            return None
        if (annotation := self._types.get(entry.signal, Any)) is Any:
            return entry.signal, entry.value and entry.value.decode()
        return entry.signal, _types.decode(entry, _types.of_type(self.name, annotation), self.job._app)


class Receive(ReceiveAny):
    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        signal = super().value(entry, journal)
        return signal[1] if signal else None


class NextMessage(ReceiveAny):
    type = NEXT_MESSAGE
    feature = "messages"

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        message = super().value(entry, journal)
        return Message(*message) if message else None


def time_until(moment: object) -> str:
    return _rules.delay(_rules.moment(moment) - datetime.now(UTC))


def optional_delay(timeout: object) -> str | None:
    return None if timeout is None else _rules.delay(timeout)


def _names(given: Iterable[str]) -> list[str]:
    if isinstance(given, str) or not (names := [_rules.text(name) for name in given]):
        raise ValueError("expected a list with the name of at least one signal or message")
    return names
