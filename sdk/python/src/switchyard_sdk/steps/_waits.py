"""The steps that wait for a time, a signal or a message, and the one that ends the messages."""

from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, NamedTuple

from .. import _features, _rules, _wire
from ..job import Job
from . import _types
from ._journal import FINISH, NEXT_MESSAGE, RECEIVE, SLEEP, Journal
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
        self._names = list(names) if isinstance(names, Iterable) and not isinstance(names, Collection) else names
        self._types = names if isinstance(names, Mapping) else {}
        self._timeout = timeout

    def signals(self) -> Collection[str]:
        return self._names if isinstance(self._names, Collection) else ()

    async def perform(self, blocking: bool) -> _wire.Record:
        names = self.checked(_names, self._names)
        for annotation in self._types.values():  # A bad one must not fail only after the wait.
            _types.of_type(self.name, annotation)
        return _wire.Record(wait=self.checked(optional_delay, self._timeout), signals=names)

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        if not entry.signal:
            return None
        if (annotation := self._type_of(entry.signal)) is Any:
            return entry.signal, entry.value and entry.value.decode()
        return entry.signal, _types.decode(self.job, entry, _types.of_type(self.name, annotation))

    def _type_of(self, signal: str) -> object:
        return self._types.get(signal, Any)


class Receive(ReceiveAny):
    """It waits for the signal of its own name, and if it was renamed, for that of its former name too."""

    def __init__(self, job: Job, name: str, annotation: object, timeout: object) -> None:
        super().__init__(job, name, {name: annotation}, timeout)

    def signals(self) -> list[str]:
        return list(dict.fromkeys([self.called, self.name, self.identity]))

    async def perform(self, blocking: bool) -> _wire.Record:
        record = await super().perform(blocking)
        record.signals = self.signals()
        return record

    def _type_of(self, signal: str) -> object:
        return self._types[self.called]

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        signal = super().value(entry, journal)
        return signal[1] if signal else None


class NextMessage(ReceiveAny):
    type = NEXT_MESSAGE
    feature = "messages"

    def signals(self) -> Collection[str]:
        return ()

    def value(self, entry: _wire.Step, journal: Journal) -> Any:
        message = super().value(entry, journal)
        return Message(*message) if message else None


class Finish(Step[bool]):
    type = FINISH
    feature = _features.FINISH_STEPS

    async def perform(self, blocking: bool) -> _wire.Record:
        return _wire.Record()

    def value(self, entry: _wire.Step, journal: Journal) -> bool:
        return not entry.signal


def time_until(moment: object) -> str:
    return _rules.delay(_rules.moment(moment) - datetime.now(UTC))


def optional_delay(timeout: object) -> str | None:
    return None if timeout is None else _rules.delay(timeout)


def _names(given: Iterable[str]) -> list[str]:
    if isinstance(given, str) or not (names := [_rules.text(name) for name in given]):
        raise ValueError("expected a list with the name of at least one signal or message")
    return names
