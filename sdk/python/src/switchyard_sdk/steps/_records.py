"""The values in the records of steps. The run keeps them plain, and only the copy that is sent is encoded."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from msgspec import Raw
from msgspec.structs import replace

from .. import _wire
from .._encoded import _info, _job_values
from ..errors import _ValueTooLarge
from ._journal import misuse

if TYPE_CHECKING:
    from ..job import Job


def values(records: Iterable[_wire.Record]) -> Iterator[Raw]:
    for record in records:
        if record.value:
            yield record.value.json
        if record.error:
            yield Raw(_wire.encode(record.error.message))
        for child in record.children or ():
            yield child.task["json"]


def encoded(record: _wire.Record, step: _info.ValueInfo, encode: Callable[[Raw, _info.ValueInfo], Raw]) -> _wire.Record:
    """`step` describes the value of a step of the running task."""

    def with_stored_payload(child: _wire.Child) -> _wire.Child:
        info = _info.of_fields(_info.PAYLOAD, step.namespace, child.queue or step.queue, child.task)
        info = replace(info, parent=replace(step, role=_info.PAYLOAD))
        return replace(child, task=child.task | {"json": encode(child.task["json"], info)})

    try:
        if record.value:
            return replace(record, value=_wire.Value(encode(record.value.json, step)))
        if record.children:
            return replace(record, children=list(map(with_stored_payload, record.children)))
    except _ValueTooLarge as error:
        raise misuse(record.name, error) from None
    return record


def with_stored_error(job: Job, record: _wire.Record) -> _wire.Record:
    return replace(record, error=_job_values.stored_error(job, record.error)) if record.error else record
