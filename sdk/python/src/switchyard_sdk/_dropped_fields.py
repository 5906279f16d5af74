"""What becomes of a stored value with fields that the code no longer reads."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable
from typing import Literal

from ._json._dropped import MAX_PATHS
from .errors import InvalidArguments

type Policy = Literal["warn", "fail", "ignore"]

_ALWAYS_SEARCHED = 100
_SHARE_OF_TIME = 0.01
_QUIET_SECONDS = 60

log = logging.getLogger("switchyard")


def checked(policy: Policy) -> Policy:
    if policy not in ("warn", "fail", "ignore"):
        raise InvalidArguments(f'`dropped_fields` must be "warn", "fail" or "ignore", not {policy!r}')
    return policy


def describe(what: str, paths: Iterable[str], policy: Policy) -> str:
    fields = ", ".join(sorted(paths)[:MAX_PATHS])
    advice = "roll back, or give the field an alias" if policy == "fail" else 'dropped_fields="fail" prevents this'
    return f"{what} has fields that this code does not read: {fields}; {advice}"


class Sampler:
    """Limits the time and the log lines that go into the payloads of one kind's tasks without a journal."""

    def __init__(self) -> None:
        self._searches = 0
        self._search_at = 0.0

    def is_due(self) -> bool:
        return time.monotonic() >= self._search_at

    def searched(self, started: float, warning: str) -> None:
        now = time.monotonic()
        self._searches += 1
        if warning:
            self._search_at = now + _QUIET_SECONDS
            log.warning("%s", warning)
        elif self._searches >= _ALWAYS_SEARCHED:
            self._search_at = now + (now - started) / _SHARE_OF_TIME
