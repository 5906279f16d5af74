"""Which entry a step's name leads to, and the keys and addresses that follow. It does no I/O and reads no clock.

A step has up to three names: the one by which the handler calls it, that of its entry, and its identity, which is the
oldest and goes into its idempotency key. They differ only if it was renamed.
"""

import base64
import uuid
from collections.abc import Collection
from typing import Any

from ._journal import CONTINUE, RECEIVE, Journal, check_name, misuse
from ._step import Step


class Names:
    def __init__(self, task_id: str, journal: Journal) -> None:
        self._task_id = task_id
        self._journal = journal
        self._former: dict[str, str] = {}
        self._declared: set[str] = set()
        """Both names of each declaration."""
        self._in_use: set[str] = set()
        self._awaited: dict[str, Collection[str]] = {}
        """By identity, the signals of each step that has been called."""
        self._addressed: dict[str, set[str]] = {}
        """By identity, the signals for which an address has been given out."""

    def declare(self, name: str, former: str) -> None:
        check_name(name)
        check_name(former)
        if self._former.get(name) == former:
            return
        if name == former:
            raise misuse(name, "its former name is the same")
        for one in name, former:
            if one in self._declared:
                raise misuse(name, f'"{one}" is part of another call of steps.renamed; a step has one former name')
            if one in self._in_use:
                raise misuse(name, f'"{one}" has been used already; call steps.renamed before that')
        self._former[name] = former
        self._declared |= {name, former}

    def resolve(self, step: Step[Any]) -> None:
        """Give a step the name of its entry, and its identity. `Journal.use` refuses a bad name."""
        if step.type == CONTINUE or not isinstance(step.called, str):
            return
        step.name, step.identity = self._find(step.called)
        self._awaited[step.identity] = step.signals()
        if step.identity in self._addressed:
            self._check_addresses(step.called, step.identity)

    def new_names_of_waits(self) -> list[str]:
        """Return those of the renamed waits for signals that are recorded under their former names."""
        entries = self._journal.entries
        return [name for name, old in self._former.items() if old in entries and entries[old].type == RECEIVE]

    def key(self, name: str) -> str:
        recorded, identity = self._find(name)
        return str(uuid.uuid5(uuid.UUID(self._task_id), f"{self._journal.epoch_of(recorded)}:{identity}"))

    def address(self, name: str, signal: str | None) -> str:
        check_name(name)
        _, identity = self._find(name)
        signal = identity if signal is None else signal
        check_name(signal)
        self._addressed.setdefault(identity, set()).add(signal)
        if identity in self._awaited:
            self._check_addresses(name, identity)
        return ".".join([self.key(name), *map(_base64url, dict.fromkeys([identity, signal]))])

    def _find(self, name: str) -> tuple[str, str]:
        """Return the name of a step's entry, which may not exist yet, and its identity."""
        self._in_use.add(name)
        older = self._former.get(name, name)
        entries = self._journal.entries
        entry = entries.get(name) or entries.get(older) or entries.get(self._journal.renamed.get(older, ""))
        return (entry.name, entry.former_name or entry.name) if entry else (name, older)

    def _check_addresses(self, name: str, identity: str) -> None:
        """An address that no wait listens to would make a link that does nothing."""
        awaited = self._awaited[identity]
        if not awaited:
            raise misuse(name, "only a wait for a signal has an address; use steps.receive")
        for signal in self._addressed[identity].difference(awaited):
            raise misuse(name, f'its address is for the signal "{signal}", for which it does not wait; pass `signal`')


def _base64url(name: str) -> str:
    return base64.urlsafe_b64encode(name.encode()).decode().rstrip("=")
