"""The names of the fields that an annotation declares. Unlike the keys of a map, they are code and can be shown."""

import contextlib
import dataclasses
import typing
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec


class Declared:
    def __init__(self, annotation: Any) -> None:
        self.names: set[str] = set()
        self.computed: set[str] = set()
        """The fields that are written, but not meant to be read."""
        self.records = 0
        """How many of its types have fields."""
        self._seen: dict[int, object] = {}
        self._visit(annotation)

    def path(self, steps: Iterable[object]) -> list[str]:
        return [step if isinstance(step, str) and step in self.names | self.computed else "*" for step in steps]

    def _visit(self, part: Any) -> None:
        if id(part) in self._seen:
            return
        self._seen[id(part)] = part
        inner = [typing.get_origin(part), *typing.get_args(part)]
        with contextlib.suppress(Exception):  # What cannot be resolved is shown as "*".
            if isinstance(part, typing.TypeAliasType):
                inner.append(part.__value__)
            elif isinstance(part, typing.NewType):
                inner.append(part.__supertype__)
            elif isinstance(part, typing.TypeVar):
                inner += [part.__bound__, *part.__constraints__]
            elif isinstance(part, type):
                inner += self._visit_class(part)
        for one in inner:
            self._visit(one)

    def _visit_class(self, cls: Any) -> list[Any]:
        """Return the types inside it."""
        if (fields := getattr(cls, "__pydantic_fields__", None)) is not None:
            self.records += 1
            for name, field in fields.items():
                self.names |= {name, *_aliases(field.validation_alias), *_aliases(field.serialization_alias)}
            for name, computed in cls.__pydantic_decorators__.computed_fields.items():
                self.computed |= {name, *_aliases(computed.info.alias)}
            return [field.annotation for field in fields.values()]
        if not _has_fields(cls):
            return list(vars(cls).get("options", ())) if type(cls).__name__ == "_Either" else []
        self.records += 1
        hints = typing.get_type_hints(cls)
        self.names |= {*hints, *getattr(cls, "__struct_encode_fields__", ())}
        return list(hints.values())


def _has_fields(cls: type) -> bool:
    markers = "__attrs_attrs__", "__required_keys__", "_field_defaults"  # attrs, TypedDict and NamedTuple
    return dataclasses.is_dataclass(cls) or issubclass(cls, msgspec.Struct) or any(hasattr(cls, m) for m in markers)


def _aliases(alias: object) -> Iterator[str]:
    if isinstance(alias, str):
        yield alias
    for part in (*getattr(alias, "choices", ()), *getattr(alias, "path", ())):
        yield from _aliases(part)
