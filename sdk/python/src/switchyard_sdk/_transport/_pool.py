"""The connections to one address, and how a request gets past those that have silently died.

A dead connection looks like a slow server, so a request is never given up early. If it is small and idempotent, a
backup request joins it on a new connection. Otherwise it avoids idle connections, and can ping a recent one first.
"""

import contextlib
import math
import socket
import time
from collections.abc import Callable

from .._config import Address
from ._connection import Connection, Response
from ._credentials import Certificates

_IDLE_CONNECTIONS = 64
_CONNECT_SECONDS = 4
_BACKUP_SECONDS = 2
"""The longest silence before a backup request."""
MAX_BACKUP_BYTES = 64 << 10
"""A larger request may be silent because it is still on its way."""
_FRESH_SECONDS = 1
_PING_SECONDS = 1
_BUDGET_SECONDS = 0.25
"""How often a backup request asks for the retry budget."""
_TURN_SECONDS = 0.01
_GRACE_SECONDS = 0.05


class Interrupt:
    """Ends waiting requests. It closes only the sending side, so an answer that is on its way still arrives."""

    def __init__(self) -> None:
        self.fired = False
        self.sockets: set[socket.socket] = set()

    def fire(self) -> None:
        self.fired = True
        for sock in list(self.sockets):
            with contextlib.suppress(OSError):
                socket.socket.shutdown(sock, socket.SHUT_WR)  # That of SSLSocket would stop decrypting.


class Pool:
    """Any thread can call the methods. Every failure is an OSError."""

    def __init__(self, address: Address, certificates: Certificates | None) -> None:
        self._address = address
        self._certificates = certificates
        self._idle: list[tuple[Connection, float]] = []
        """With the time of their last answers, the latest at the end."""
        self._lost_at = -math.inf
        """When a backup request last found a connection dead."""

    def close(self) -> None:
        """Close the idle connections."""
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop()[0].close()

    def exchange(
        self,
        request: bytes,
        limit: float,
        interrupt: Interrupt | None,
        backup: Callable[[], bool] | None,
        ping: bytes = b"",
    ) -> Response:
        """`backup` pays for sending the request a second time. It is None if that is not safe.

        A connection that has been used before must first answer `ping`, which does not count towards `limit`.
        """
        connection = self._take(fresh=not backup)
        try:
            if connection and ping and not _answers(connection, ping, min(_PING_SECONDS, limit / 4)):
                connection.close()
                connection = None
                self.close()
            end = time.monotonic() + limit
            connection = connection or self._connect(min(limit, _CONNECT_SECONDS))
            connection.send(request, limit)
            if interrupt:
                interrupt.sockets.add(connection.socket)
                if interrupt.fired:
                    interrupt.fire()
            if backup and not connection.answers_within(min(_BACKUP_SECONDS, limit / 2)):
                return self._back_up(connection, request, end, backup)
            response = connection.receive(limit)
        except BaseException as error:
            if connection:
                connection.close()
            if isinstance(error, OSError):
                self.close()  # Whatever has ended this one may have ended the others.
            raise
        finally:
            if interrupt and connection:
                interrupt.sockets.discard(connection.socket)
        self._keep(connection, response.reusable and not (interrupt and interrupt.fired))
        return response

    def _take(self, fresh: bool) -> Connection | None:
        try:
            connection, used_at = self._idle.pop()
        except IndexError:
            return None
        if fresh and time.monotonic() > used_at + _FRESH_SECONDS:
            connection.close()
            self.close()
            return None
        return connection

    def _connect(self, timeout: float) -> Connection:
        return Connection(self._address, self._certificates.context() if self._certificates else None, timeout)

    def _keep(self, connection: Connection, reusable: bool) -> None:
        if reusable and len(self._idle) < _IDLE_CONNECTIONS:
            self._idle.append((connection, time.monotonic()))
        else:
            connection.close()

    def _back_up(self, first: Connection, request: bytes, end: float, pay: Callable[[], bool]) -> Response:
        """Return the answer of `first`, or that of a new connection if it comes earlier."""
        silent_since = time.monotonic() - _BACKUP_SECONDS
        self.close()
        backed_up = False
        while (left := end - time.monotonic()) > 0:
            pause = _BUDGET_SECONDS
            # Once one connection has proved dead, the silence of others is no sign of an overload.
            if self._lost_at > silent_since or pay():
                if response := self._race(first, request, end):
                    first.close()
                    self._lost_at = time.monotonic()
                    return response
                backed_up = True
                pause = _BACKUP_SECONDS
                left = end - time.monotonic()
            if first.answers_within(max(min(pause, left), _TURN_SECONDS)):
                response = first.receive(max(left, _BACKUP_SECONDS))
                self._keep(first, response.reusable)
                return response._replace(backed_up=backed_up)
        raise TimeoutError("timed out")

    def _race(self, first: Connection, request: bytes, end: float) -> Response | None:
        """Return the answer to a backup request, unless `first` is answered too, or may yet do better."""
        with contextlib.ExitStack() as cleanup, contextlib.suppress(OSError):
            limit = max(end - time.monotonic(), _TURN_SECONDS)
            second = self._connect(min(limit, _BACKUP_SECONDS))
            cleanup.callback(second.close)
            second.send(request, limit)
            while not second.answers_within(_TURN_SECONDS):
                if first.answers_within(_TURN_SECONDS) or time.monotonic() >= end:
                    return None
            response = second.receive(limit)
            refused = response.status in (408, 429) or response.status >= 500
            # A server that is merely slow answers both now, and only the first answer tells what the call has changed.
            if not refused and not first.answers_within(_GRACE_SECONDS):
                cleanup.pop_all()
                self._keep(second, response.reusable)
                return response
        return None


def _answers(connection: Connection, ping: bytes, timeout: float) -> bool:
    """Any status will do, also that of a proxy."""
    try:
        connection.send(ping, timeout)
        return connection.receive().reusable
    except OSError:
        return False
