"""Decodes the values in descriptions of tasks and schedules. One that cannot be decoded hides nothing else."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from .. import _wire
from . import _info, _texts

if TYPE_CHECKING:
    from ..values._chain import Chain


def task(codecs: Chain | None, info: _wire.TaskInfo) -> _wire.TaskInfo:
    if codecs is None:
        return info
    _decode_error(codecs, info)
    info.result = codecs.decode_or_defer(info.result, _info.RESULT)
    if isinstance(info.result, _wire.Unreadable):
        info.value_error = str(info.result.error)
    payload = codecs.decode_or_defer(info, _info.PAYLOAD) or info
    info._assign(payload)
    if isinstance(payload, _wire.Unreadable):
        info.value_error = str(payload.error)
        return _wire.UnreadableTask(**msgspec.structs.asdict(info), unreadable=payload)
    return info


def _decode_error(codecs: Chain, info: _wire.TaskInfo) -> None:
    if not (info.error_parts and _texts.is_encoded(info.error_parts)):
        return
    parts = info.error_parts = _texts.readable_error(codecs, info.error_parts)
    info.last_error = f"{_texts.reveal(info.last_error, parts.message)}\n{parts.stack}".strip()
    info.error_headline = _texts.reveal(info.error_headline, parts.message).partition("\n")[0]
    if info.death:
        info.death.error = _texts.reveal(info.death.error, parts.message)


def schedule(codecs: Chain | None, listed: dict[str, Any]) -> dict[str, Any]:
    if codecs is None:
        return listed
    template = listed.get("spec", {}).get("task", {})
    stored = {name: template.pop(name) for name in _wire.Value.__struct_fields__ if name in template}
    payload = codecs.decode_or_defer(msgspec.json.decode(_wire.encode(stored), type=_wire.Value), _info.PAYLOAD)
    if isinstance(payload, _wire.Unreadable):
        listed["valueError"] = str(payload.error)
    else:
        template.update(msgspec.json.decode(_wire.encode(payload)))
    return listed
