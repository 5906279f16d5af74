"""Keeps concurrent adds in the order of their calls, however long each takes to encode."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING
lazy import asyncio

from msgspec import Raw

from .. import _threads, _wire

if TYPE_CHECKING:
    from .._encoded._info import ValueInfo
    from ..values._chain import Chain
    from ._senders import Adds

# The future of the newest add of each event loop and group. It is done only when those of all earlier adds are.
_newest: dict[Hashable, asyncio.Future[None]] = {}

# For each group with unanswered adds, the later ones.
_held: dict[Hashable, list[tuple[bytes, asyncio.Future[_wire.Item]]]] = {}


async def encode(codecs: Chain, payload: bytes, info: ValueInfo, group: Hashable) -> Raw:
    """Return after the earlier calls of the group. The caller must enqueue its add before it awaits anything else."""
    if not _newest and codecs.encodes_inline(payload):
        return codecs.encode(payload, info)
    loop = asyncio.get_running_loop()
    previous = _newest.get((loop, group))
    own = loop.create_future()
    _newest[loop, group] = own

    def finish(_: object = None) -> None:
        own.set_result(None)
        if _newest.get((loop, group)) is own:
            del _newest[loop, group]

    try:
        stored = await codecs.encode_async(payload, info)
        if previous:
            await asyncio.shield(previous)
        return stored
    finally:
        if previous and not previous.done():
            previous.add_done_callback(finish)
        else:
            finish()


def enqueue(adds: Adds, spec: bytes, group: Hashable) -> asyncio.Future[_wire.Item]:
    """Hold an add until the group's earlier ones are answered, since in a parallel request it could overtake them."""
    answer = _threads.future()
    key = (answer.get_loop(), adds, group)
    if key in _held:
        _held[key].append((spec, answer))
    else:
        _held[key] = [(spec, answer)]
        _send_held(adds, key)
    return answer


def _send_held(adds: Adds, key: Hashable) -> None:
    callers = _held.pop(key)
    if not callers:
        return
    adds.enqueue(callers)
    _held[key] = []
    answered = asyncio.gather(*(answer for _, answer in callers), return_exceptions=True)
    answered.add_done_callback(lambda _: _send_held(adds, key))
