"""What an App shares between its calls."""

import contextvars
import functools
import os
import sys
import time
import warnings
from collections.abc import Callable

from . import _features, _wire
from ._adds._senders import Adds, Records
from ._awaits import Awaits
from ._config import Settings

# A test fixture sets this, to send all apps to its own server and namespace.
override: Callable[[], Settings] | None = None
# It also sets this, which runs before each use of a client.
before_use: Callable[[], None] | None = None

_QUEUES = 1024
_FEATURE_CHECK_SECONDS = 1


class Client:
    """It belongs to one process: after a fork its connections are shared, and its locks may be held for ever."""

    def __init__(self, settings: Settings, token: Callable[[], str] | None, previous: Client | None = None) -> None:
        from ._transport._http import Transport  # A program that only declares tasks need not import it.

        self.pid = os.getpid()
        self.override = override
        settings = override() if override else settings.completed()
        parent = previous.transport if previous and previous.transport.settings == settings else None
        self.transport: Transport = Transport(settings, None if override else token, parent)
        self._token = None if override else token
        self._shared_adds = functools.lru_cache(_QUEUES)(self._adds)
        self._shared_records = functools.lru_cache(_QUEUES)(self._records)
        self._shared_awaits = functools.lru_cache(_QUEUES)(self._awaits)
        self._server: _wire.ServerInfo | None = None
        self._described_at = 0.0

    def known_server(self) -> _wire.ServerInfo | None:
        """Return the last description, unless an upgrade may have changed what steps can do."""
        info = self._server
        fresh = time.monotonic() < self._described_at + _FEATURE_CHECK_SECONDS
        return info if info and (fresh or _features.OF_STEPS.issubset(info.features)) else None

    def describe_server(self) -> _wire.ServerInfo:
        self._server = info = self.transport.server_info()
        self._described_at = time.monotonic()
        return info

    # A token can depend on its caller, so only calls with the same one share a request.
    def adds(self, queue: str, sticky_worker: str) -> Adds:
        return self._shared_adds(queue, sticky_worker, self._token() if self._token else None)

    def awaits(self, queue: str, progress: bool) -> Awaits:
        return self._shared_awaits(queue, progress, self._token() if self._token else None)

    def records(self, queue: str, partition: str) -> Records:
        """Partitions share no request. Unlike an add, a record cannot be sent apart while it is still under way."""
        return self._shared_records(queue, partition, self._token() if self._token else None)

    def _records(self, queue: str, partition: str, token: str | None) -> Records:
        return Records(self.transport if token is None else self.transport.with_token(lambda: token), queue, "")

    def _awaits(self, queue: str, progress: bool, token: str | None) -> Awaits:
        transport = self.transport
        context = contextvars.copy_context()
        if source := self._token:  # A wait can outlast its first token.
            transport = transport.with_token(lambda: context.copy().run(source))
        return Awaits(transport, queue, progress)

    def _adds(self, queue: str, sticky_worker: str, token: str | None) -> Adds:
        # Only Django's test runner creates the outbox.
        testing = "PYTEST_CURRENT_TEST" in os.environ or hasattr(sys.modules.get("django.core.mail"), "outbox")
        if testing and not self.override:
            warnings.warn("a test adds tasks to the usual server; use the fixture `yard`, or a Yard", stacklevel=6)
        return Adds(self.transport if token is None else self.transport.with_token(lambda: token), queue, sticky_worker)

    def current(self) -> bool:
        # Servers such as uWSGI fork without calling the hooks of os.register_at_fork.
        current = self.pid == os.getpid() and self.override is override
        if current and before_use:
            before_use()
        return current
