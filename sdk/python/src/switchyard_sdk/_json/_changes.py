"""Finds changes in any part of a value, including the members of sets and the keys of mappings.

They only warn, even in strict mode: `_values` decides what is refused, and programs rely on the rest being accepted.
"""

import contextlib
import math
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Set
from datetime import datetime, timedelta
from typing import Any

from .. import _strict
from . import _values

Dump = Callable[[Any], bytes]
Pairs = Iterator[tuple[Any, Any]]

_COLLECTIONS = list, tuple, deque, Set


def find(sent: Any, got: Any, dump: Dump, texts: bool) -> str | None:
    """Describe the first change, without quoting data. With `texts`, a `str` that is read as another type is one."""
    pending = [(sent, got)]
    # Comparing runs the application's code, and the search for a warning must not fail an add.
    with contextlib.suppress(Exception):
        while pending:
            sent, got = pending.pop()
            if sent != got:
                if change := _describe(sent, got, texts):
                    return change
                pending.extend(_parts(sent, got, dump))
    return None


def warn_of_lost_numbers(subject: str, value: object, data: bytes) -> None:
    """Check a value whose reader chooses the type. No type brings back a number that was written as null."""
    pending = [value] if b"null" in data else []
    seen: set[int] = set()  # A field that is not written may lead back to its owner.
    while pending:
        part = pending.pop()
        if id(part) in seen:
            continue
        seen.add(id(part))
        if isinstance(part, float) and not math.isfinite(part):
            _strict.warn(f"{subject}: {float(part)} arrives as `None`")
            return
        pending.extend(part if isinstance(part, _COLLECTIONS) else (_values.members(part) or {}).values())


def _describe(sent: Any, got: Any, texts: bool) -> str | None:
    name = type(sent).__name__
    base = _values.as_base(sent)
    loses_names = isinstance(sent, tuple) and hasattr(sent, "_fields") and type(got) is list
    becomes_constant = isinstance(got, bool | None) and not isinstance(sent, str | int)
    if loses_names or becomes_constant or _values.changes_type(base, got, texts):
        return f"`{name}` arrives as `{type(got).__name__}`"
    if isinstance(sent, Mapping) and isinstance(got, Mapping) and len(got) < len(sent):
        return f"`{name}` arrives with fewer keys"
    if isinstance(sent, datetime | timedelta) and sent != base:
        return f"`{name}` arrives with the precision of `{type(base).__name__}`"
    return None


def _parts(sent: Any, got: Any, dump: Dump) -> Pairs:
    """Pair the parts of a value with what has become of them."""
    if isinstance(sent, Mapping) and isinstance(got, Mapping):
        yield from ((sent[key], got[key]) for key in sent if key in got)
        old_keys = (key for key in sent if key not in got)
        new_keys = (key for key in got if key not in sent)
        for old, new in zip(old_keys, new_keys, strict=False):  # JSON keeps their order.
            yield old, new
            yield sent[old], got[new]
    elif isinstance(sent, _COLLECTIONS) and isinstance(got, Set):
        yield from _set_members(sent, got, dump)
    elif isinstance(sent, _COLLECTIONS) and isinstance(got, _COLLECTIONS):
        yield from zip(sent, got, strict=False)
    else:
        arrived = _values.members(got) or {}
        yield from ((part, arrived[name]) for name, part in (_values.members(sent) or {}).items() if name in arrived)


def _set_members(sent: Collection[Any], got: Set[Any], dump: Dump) -> Pairs:
    """Members have no position, so they are paired by their JSON."""
    by_json = {dump(member): member for member in got}
    # A set inside a member may be written in another order.
    by_sorted_bytes = {bytes(sorted(data)): member for data, member in by_json.items() if b"[" in data}
    for member in sent:
        data = dump(member)
        yield member, by_json[data] if data in by_json else by_sorted_bytes.get(bytes(sorted(data)), member)
