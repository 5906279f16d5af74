"""The context that stands for that of a worker's imports, in a test."""

import contextvars

context = contextvars.Context()


def note() -> None:
    """Call it when a task is declared or a test begins."""
    global context
    context = contextvars.copy_context()
