"""What an App shares between its calls."""

from __future__ import annotations

import functools
import os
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
        self.adds = functools.lru_cache(_QUEUES)(functools.partial(Adds, self.transport))
        self.awaits = functools.lru_cache(_QUEUES)(functools.partial(Awaits, self.transport))

    def current(self) -> bool:
        # Servers such as uWSGI fork without calling the hooks of os.register_at_fork.
        return self.pid == os.getpid() and self.override is override
