"""What an App shares between its calls."""

from __future__ import annotations

import functools
import os
import sys
import warnings
from collections.abc import Callable

from ._adds import Adds
from ._awaits import Awaits
from ._config import Settings

# A test fixture sets this, to send all apps to its own server and namespace.
override: Settings | None = None

_QUEUES = 1024


class Client:
    """It belongs to one process: after a fork its connections are shared, and its locks may be held for ever."""

    def __init__(self, settings: Settings, token: Callable[[], str] | None) -> None:
        from ._http import Transport  # A program that only declares tasks need not import it.

        self.pid, self.override = os.getpid(), override
        self.transport = Transport(override) if override else Transport(settings.completed(), token)
        self.adds = functools.lru_cache(_QUEUES)(self._adds)
        self.awaits = functools.lru_cache(_QUEUES)(functools.partial(Awaits, self.transport))

    def _adds(self, queue: str, sticky_worker: str) -> Adds:
        # Only Django's test runner creates the outbox.
        testing = "PYTEST_CURRENT_TEST" in os.environ or hasattr(sys.modules.get("django.core.mail"), "outbox")
        if testing and not self.override:
            warnings.warn("a test adds tasks to the usual server; use the fixture `yard`, or a Yard", stacklevel=5)
        return Adds(self.transport, queue, sticky_worker)

    def current(self) -> bool:
        # Servers such as uWSGI fork without calling the hooks of os.register_at_fork.
        return self.pid == os.getpid() and self.override is override
