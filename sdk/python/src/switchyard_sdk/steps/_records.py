"""The values in the records of steps. The run keeps them plain, and only the copy that is sent is encoded."""

from collections.abc import Callable, Iterable, Iterator

from msgspec import Raw
from msgspec.structs import replace

from .. import _wire
from ..errors import _ValueTooLarge
from ._journal import misuse


def values(records: Iterable[_wire.Record]) -> Iterator[Raw]:
    for record in records:
        if record.value:
            yield record.value.json
        for child in record.children or ():
            yield child.task["json"]


def encoded(record: _wire.Record, encode: Callable[[Raw], Raw]) -> _wire.Record:
    try:
        if record.value:
            return replace(record, value=_wire.Value(encode(record.value.json)))
        if record.children:
            children = [replace(one, task=one.task | {"json": encode(one.task["json"])}) for one in record.children]
            return replace(record, children=children)
    except _ValueTooLarge as error:
        raise misuse(record.name, error) from None
    return record
