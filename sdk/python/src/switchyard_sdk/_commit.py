"""Adding a task when a database transaction commits."""

from __future__ import annotations

from collections.abc import Callable


def after_commit(target: object, add: Callable[[], None]) -> None:
    raise NotImplementedError
