"""What `breakpoint()` does in a child, which has no input of its own."""

import os
import sys
import threading
from typing import Any, NoReturn, Protocol

from ..errors import SwitchyardError
from ..job import Job
from .messages import Launch


class Session(Protocol):
    job: Job | None
    thread: int

    def end(self) -> None: ...


sessions: set[Session] = set()
"""The debuggers that may still stop."""


def forbid(launch: Launch) -> None:
    """For a worker without a terminal to lend. A debugger that the user has chosen stays in charge."""
    problem = "its standard input is not one" if launch.options.reload else "it was started without --reload"

    def hook(*_: Any, **__: Any) -> None:
        refuse(problem)

    usual = os.environ.get("PYTHONBREAKPOINT", "") in ("", "pdb.set_trace")
    if usual and sys.breakpointhook is sys.__breakpointhook__:
        sys.breakpointhook = hook


def refuse(problem: str) -> NoReturn:
    raise SwitchyardError(
        f"breakpoint() needs a worker with --reload on a terminal, but {problem}; PYTHONBREAKPOINT=0 skips breakpoints"
    )


def end_sessions(job: Job) -> None:
    """A person can step out of a handler without continuing. The call of a batch handler is known by its thread."""
    for session in list(sessions):
        if session.job is job or (session.job is None and session.thread == threading.get_ident()):
            session.end()
