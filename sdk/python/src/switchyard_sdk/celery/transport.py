"""A connection, and its place in Celery's event loop."""

# Kombu is only partly typed.
# mypy: allow-untyped-calls

import contextlib
import os
import socket
import time
from typing import Any, Self

from kombu.transport import virtual

from .. import _strict
from ..errors import Unavailable
from . import config
from .broadcast import Broadcast
from .channel import Channel, recoverable


class _Bell:
    """Lets a thread wake the event loop, or whoever waits in `drain_events`."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.hub: Any = None
        self.reader, self._writer = socket.socketpair()
        self._writer.setblocking(False)

    def ring(self) -> None:
        with contextlib.suppress(OSError):
            self._writer.send(b".")

    def wait(self, timeout: float | None) -> None:
        self.reader.settimeout(timeout)
        with contextlib.suppress(BlockingIOError, TimeoutError):
            self.reader.recv(4096)

    def close(self) -> None:
        if self.hub and self.pid == os.getpid():  # A child shares its parent's epoll.
            self.hub.remove(self.reader)
        self.reader.close()
        self._writer.close()


class Transport(virtual.Transport):
    Channel = Channel
    client: Any
    channels: Any

    driver_type = driver_name = "switchyard"
    can_parse_url = True
    connection_errors: Any = (*virtual.Transport.connection_errors, Unavailable)
    recoverable_connection_errors = connection_errors
    implements = virtual.Transport.implements.extend(
        asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"])
    )

    def __init__(self, client: Any, **kwargs: Any) -> None:
        super().__init__(client, **kwargs)
        self.app = config.app_of(client)
        self.options = config.options_of(client)
        self.bound: set[str] = set()
        """The exchanges to which all queues are bound."""
        self.transient: set[str] = set()
        """The queues that are declared to end with their consumer."""
        self._bell: _Bell | None = None
        self._broadcast: Broadcast | None = None
        self._ignored = config.ignored(client, self.options)

    @property
    def broadcast(self) -> Broadcast:
        if self._broadcast is None or self._broadcast.pid != os.getpid():
            self._broadcast = Broadcast(self.app, self.options.prefix)
        return self._broadcast

    @property
    def bell(self) -> _Bell:
        if self._bell is None or self._bell.pid != os.getpid():
            self._bell = _Bell()
        return self._bell

    def establish_connection(self) -> Self:
        for warning in self._ignored:
            _strict.warn(warning)
        http = self.app.client.transport
        timeout = (self.client.connect_timeout or http.settings.request_timeout) * max(len(self.client.alt), 1)
        with recoverable():
            http.server_info(time.monotonic() + timeout)
        super().establish_connection()
        return self

    def close_connection(self, connection: Any) -> None:
        super().close_connection(connection)
        if self._bell:
            self._bell.close()
            self._bell = None

    def drain_events(self, connection: Any, timeout: float | None = None, **kwargs: Any) -> None:
        """Deliver one broadcast or the other messages that have arrived, or else wait for the first."""
        start = time.monotonic()
        while not self._deliver_broadcast():
            if sum(c.deliver() for c in list(self.channels) for _ in range(len(c.inbox or ()) or 1)):
                return
            left = None if timeout is None else start + timeout - time.monotonic()
            if left is not None and left <= 0:
                raise TimeoutError
            self.bell.wait(left)

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self.bell.hub = loop
        loop.add_reader(self.bell.reader, self.on_readable, connection, loop)

    def on_readable(self, connection: Any, loop: Any) -> None:
        # One message in each turn of the loop, so that the solo pool notices a shutdown between two tasks.
        self.bell.wait(0)
        if self._deliver_broadcast() or sum(channel.deliver() for channel in list(self.channels)):
            self.bell.ring()

    def _deliver_broadcast(self) -> bool:
        """It goes before tasks, since it may revoke one."""
        return any(channel.deliver_broadcast() for channel in list(self.channels))
