"""The context that stands for that of a worker's imports, in a test."""

from __future__ import annotations

import contextvars

context = contextvars.Context()


def note() -> None:
    """Call it when a task is declared or a test begins."""
    global context
    context = contextvars.copy_context()
