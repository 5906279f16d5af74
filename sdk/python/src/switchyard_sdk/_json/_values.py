"""What JSON does to a value, and what can be done about it."""

import copy
import dataclasses
import enum
import math
import typing
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, time, timedelta
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

import msgspec

from ._times import date, datetime

# Each includes those before it. A time in a result without an annotation is no reason to fail work that is done.
Check = Literal["numbers", "bytes", "types", "values"]

# freezegun replaces `datetime` and `date` in every module with subclasses, but leaves these methods alone.
_combine = datetime.combine
_from_ordinal = date.fromordinal

BASES: dict[type, Callable[[Any], object]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: lambda value: bytes(memoryview(value)),
    Decimal: Decimal,
    UUID: lambda value: UUID(int=value.int),
    datetime: lambda value: _combine(value, datetime.timetz(value)),
    date: lambda value: _from_ordinal(date.toordinal(value)),
    time: lambda value: datetime.combine(date.min, value).timetz(),
    timedelta: timedelta.__pos__,
}


def as_base(value: Any) -> Any:
    """Return an instance of a subclass, such as Django's SafeString, as one of its base."""
    if type(value) not in BASES and not isinstance(value, bool | enum.Enum):
        for base in type(value).__mro__:
            if base in BASES:
                return BASES[base](value)
    return value


def _instants(value: Any) -> Any:
    """A time in an hour that is repeated or skipped equals none of another zone, so instants are compared."""
    if isinstance(value, set | frozenset):
        return frozenset(map(_instants, value))
    if isinstance(value, datetime) and value.utcoffset() is not None:
        return datetime, value - datetime.min.replace(tzinfo=UTC)
    return value


def loss(sent: Any, got: Any, path: str, check: Check) -> str | None:
    """Say what JSON has lost of a value that it has not refused. A conversion, as of a tuple to a list, is no loss."""
    sent = as_base(sent)
    got = as_base(got)
    if isinstance(sent, float) and not math.isfinite(sent):
        return f"JSON has no {sent} - at `{path}`"
    parts = members(sent)
    arrived = members(got)
    same_class = type(sent) is type(got)
    strict = check in ("types", "values")
    other_class = f"`{type(sent).__name__}` would arrive as `{type(got).__name__}` - at `{path}`; check the annotation"
    if parts is None or arrived is None:
        binary = bytes | bytearray | memoryview
        origin = type(sent).__module__
        if check == "numbers" or _instants(sent) == _instants(got):
            return None
        if isinstance(sent, binary) != isinstance(got, binary):
            return other_class
        if strict and isinstance(got, str) and origin in ("datetime", "decimal", "uuid"):
            return other_class
        # A validator may tidy a string, but a secret, for one, must stay what it is.
        comparable = same_class and any("__eq__" in vars(base) for base in type(sent).__mro__[:-1])
        changed = (got is None or comparable) if check == "values" else comparable and origin != "builtins"
        return f"the value would not arrive as it is - at `{path}`" if changed else None
    plain = Mapping, list, tuple
    if strict and not isinstance(sent, plain) and not isinstance(got, plain):
        if not same_class and not (isinstance(sent, type(got)) and parts.keys() == arrived.keys()):
            return other_class
        check = "values"  # It is an instance already, so nothing has reason to change.
    for name, part in parts.items():
        if name in arrived and (lost := loss(part, arrived[name], path + name, check)):
            return lost
        if name not in arrived and check != "numbers" and not isinstance(got, plain):
            return f"`{type(got).__name__}` has no such field - at `{path}{name}`"
    return None


def members(value: Any) -> dict[str, Any] | None:
    """Return the parts of a value by their paths, or None if it has none."""
    if isinstance(value, Mapping):
        return {f".{key}": part for key, part in value.items()}
    if isinstance(value, list | tuple):
        return {f"[{i}]": part for i, part in enumerate(value)}
    if model_fields := getattr(type(value), "__pydantic_fields__", None):
        names = {name: name for name in model_fields} | {f.alias: name for name, f in model_fields.items() if f.alias}
        extra = getattr(value, "__pydantic_extra__", None) or {}
        return {f".{key}": getattr(value, name, None) for key, name in names.items()} | (members(extra) or {})
    if isinstance(value, msgspec.Struct):
        return members(dict(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True)))
    if dataclasses.is_dataclass(value):
        return {f".{f.name}": getattr(value, f.name, None) for f in dataclasses.fields(value)}
    return None


def changes_type(sent: Any, got: Any, texts: bool) -> bool:
    """Report whether two unequal values differ by more than a conversion that an annotation asks for."""
    like: Any = {dict: Mapping, list: list | tuple, str: str, int: int | float | str, float: int | float | str}
    rounded = isinstance(sent, int) and isinstance(got, float) and abs(sent) > 2**53
    reread = texts and isinstance(sent, str) and not isinstance(got, str)
    return rounded or reread or not isinstance(sent, like.get(type(got), object))


def change(sent: Any, got: Any, path: str, texts: bool) -> str | None:
    """Say where a value without a `loss` arrives as another type, because its annotation does not lead back to it."""
    sent = as_base(sent)
    if _instants(sent) == _instants(got):
        return None
    if changes_type(sent, got, texts):
        return f"`{type(sent).__name__}` arrives as `{type(got).__name__}` - at `{path}`"
    if isinstance(sent, Mapping) and isinstance(got, Mapping) and all(type(key) is str for key in got):
        for key in sent:
            if not isinstance(key, str):
                return f"a key of the type `{type(key).__name__}` arrives as `str` - at `{path}`"
    arrived = members(got) or {}
    parts = ((name, part) for name, part in (members(sent) or {}).items() if name in arrived)
    return next(filter(None, (change(part, arrived[name], path + name, texts) for name, part in parts)), None)


def walk(value: Any) -> Iterator[Any]:
    yield value
    for part in value if isinstance(value, set | frozenset) else (members(value) or {}).values():
        yield from walk(part)


def has_zone_without_offset(value: Any) -> bool:
    """Such a time of day equals the naive one that arrives."""
    return any(isinstance(part, time) and part.tzinfo and part.utcoffset() is None for part in walk(value))


def with_whole_offsets(value: Any) -> Any:
    """Move those times to UTC whose offset has seconds, which RFC 3339 cannot express."""
    times = (part for part in walk(value) if isinstance(part, datetime))
    moved = {id(t): t.astimezone(UTC) for t in times if (t.utcoffset() or timedelta()) % timedelta(minutes=1)}
    return copy.deepcopy(value, moved) if moved else value


def unset_fields(value: Any) -> Iterator[tuple[Any, str]]:
    """Yield the pydantic models in a value, with each field that was not set."""
    for part in walk(value):
        if isinstance(given := getattr(part, "__pydantic_fields_set__", None), set):
            yield from ((part, name) for name in type(part).model_fields.keys() - given)


def with_needed_fields_set(value: Any) -> Any:
    """Mark the unset fields as set that a reader cannot fill in: tags of unions, generated values, changed defaults."""

    def needed(model: Any, name: str) -> bool:
        field = type(model).model_fields[name]
        default = field.default_factory() if field.default_factory in (list, dict, set) else field.default
        return typing.get_origin(field.annotation) is Literal or bool(getattr(model, name, default) != default)

    if any(needed(*unset) for unset in unset_fields(value)):
        for model, name in unset_fields(value := copy.deepcopy(value)):
            if needed(model, name):
                model.__pydantic_fields_set__.add(name)
    return value
