"""What is running in this thread or asyncio task."""

from __future__ import annotations

import threading
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .job import Job
    from .steps._step import Step

current: ContextVar[Job] = ContextVar("switchyard.job")
# Set inside the function of a step that has a timeout.
step_timed_out: ContextVar[threading.Event | None] = ContextVar("switchyard.step_timed_out", default=None)
# The step whose function is running.
inside: ContextVar[Step[Any] | None] = ContextVar("switchyard.step", default=None)
