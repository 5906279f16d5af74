"""How an attempt has ended, as its runner reports it."""

from typing import Literal

import msgspec

from .. import _wire

Verdict = Literal["completed", "failed", "dead", "released", "stopped"]
"""A task that is "stopped" was interrupted after its start."""
Hold = Literal["queue", "key", "limit"]


class Outcome(msgspec.Struct, array_like=True, gc=False):
    slot: int
    verdict: Verdict
    result: _wire.Value | None = None
    error: _wire.ErrorParts | None = None
    delay: float | None = None
    hold: Hold | None = None
    out_of_memory: bool = False
    failed_step: str | None = None
    """The step that the error has come from, or "" for another cause. None says nothing."""
