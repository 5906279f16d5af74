"""Finds the fields of stored JSON that a type does not read.

Aliases and validators make that impossible to tell from a type alone, so this observes the decoder. A field is suspect
if writing the decoded value does not give it back. It is dropped if other contents make no difference to that value.
"""

from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from . import _values
from ._declared import Declared

MAX_PATHS = 10
_MAX_EXPERIMENTS = 200
_MAX_NAME = 64
_OTHER_CONTENTS: tuple[object, ...] = [{"?": []}], None
_ABSENT = object()

type Path = tuple[str, ...]


def find(
    data: bytes | msgspec.Raw, declared: Declared, read: Callable[[Any], Any], write: Callable[[Any], bytes]
) -> list[str]:
    """Return the paths of the first dropped fields. `read` must accept the data."""
    value = read(data)
    stored = msgspec.json.decode(data)
    try:
        written = msgspec.json.decode(write(value))
    except Exception:  # A serializer can raise anything, and then every field is suspect.
        written = _ABSENT
    if written == stored:
        return []
    # A computed field that changes by itself says nothing about what was stored.
    steady = bool(declared.computed) and written is not _ABSENT and msgspec.json.decode(write(read(data))) == written
    search = _Search(declared, value, lambda: read(msgspec.json.encode(stored)), steady)
    search.visit(stored, written, ())
    return list(search.found)


class _Search:
    def __init__(self, declared: Declared, value: object, read_again: Callable[[], object], steady: bool) -> None:
        self.found: dict[str, None] = {}
        self._declared = declared
        self._value = value
        self._read_again = read_again
        self._steady = steady
        self._is_read: dict[tuple[Path, frozenset[str]], bool] = {}
        """By a field's path and its siblings, which tell the members of a union apart."""

    def visit(self, stored: object, written: object, path: Path) -> None:
        if isinstance(stored, dict):
            self._visit_object(stored, written if isinstance(written, dict) else {}, path)
        elif isinstance(stored, list):
            twins = written if isinstance(written, list) and len(written) == len(stored) else [_ABSENT] * len(stored)
            for item, twin in zip(stored, twins, strict=True):
                if item != twin:
                    self.visit(item, twin, (*path, "*"))

    def _visit_object(self, stored: dict[str, Any], written: dict[str, Any], path: Path) -> None:
        siblings = frozenset(stored.keys() & self._declared.names)
        for key, part in stored.items():
            twin = written.get(key, _ABSENT)
            excused = key in self._declared.computed and (twin is _ABSENT or not self._steady)
            if part == twin or (excused and key not in self._declared.names):
                continue
            shown = key if key.isidentifier() and len(key) <= _MAX_NAME else "*"
            inner = (*path, *self._declared.path([key]))
            case = (*path, shown) if twin is _ABSENT else inner, siblings
            if case not in self._is_read:
                if len(self._is_read) >= _MAX_EXPERIMENTS or len(self.found) >= MAX_PATHS:
                    return
                self._is_read[case] = self._matters(stored, key)
            if self._is_read[case]:
                self.visit(part, twin, inner)
            elif not excused:
                self.found[".".join(case[0])] = None

    def _matters(self, holder: dict[str, Any], key: str) -> bool:
        original = holder[key]
        changes: set[str] = set()
        try:
            for contents in _OTHER_CONTENTS:
                holder[key] = contents
                changes.update(_differences(self._value, self._read_again(), ""))
        except Exception:  # The type has refused it.
            return True
        finally:
            holder[key] = original
        # A generated default, such as a UUID, differs in any case.
        return bool(changes and changes.difference(_differences(self._value, self._read_again(), "")))


def _differences(first: object, second: object, path: str) -> Iterator[str]:
    parts = _values.members(first)
    others = _values.members(second)
    if type(first) is not type(second):
        yield path
    elif parts is None or others is None:
        if first != second:
            yield path
    else:
        for name in parts.keys() | others.keys():
            yield from _differences(parts.get(name, _ABSENT), others.get(name, _ABSENT), path + name)
