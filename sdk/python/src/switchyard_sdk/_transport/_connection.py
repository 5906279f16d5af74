"""One HTTP/1.1 connection. docs/design/third-party.md says why it is not that of a library."""

from __future__ import annotations

import contextlib
import io
import socket
from typing import TYPE_CHECKING, NamedTuple
lazy import ssl

if TYPE_CHECKING:
    from collections.abc import Buffer

    from .._config import Address

_MAX_LINE = 16 << 10
_MAX_HEADERS = 200
_MAX_BODY = 256 << 20
_KEEPALIVE = {"TCP_KEEPIDLE": 5, "TCP_KEEPALIVE": 5, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 6}
"""A long poll learns within 11 s that its peer is gone. Each system has some of these options."""


class Response(NamedTuple):
    status: int
    headers: dict[bytes, bytes]
    """By their names in lower case."""
    body: bytes
    reusable: bool
    backed_up: bool = False
    """A backup of the request may have taken effect, whatever this answer says."""


class _Input(io.RawIOBase):
    """Unlike the file of `socket.makefile`, it can be read again after a timeout."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        return self._socket.recv_into(buffer)


class Connection:
    """Every failure is an OSError, after which the connection must be closed."""

    def __init__(self, address: Address, tls: ssl.SSLContext | None, timeout: float) -> None:
        sock = socket.create_connection((address.host, address.port), timeout)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEPALIVE.items():
            with contextlib.suppress(AttributeError, OSError):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        self.socket = tls.wrap_socket(sock, server_hostname=address.host) if tls else sock
        self._input = io.BufferedReader(_Input(self.socket), 64 << 10)
        self._failure: OSError | None = None

    def close(self) -> None:
        self._input.close()
        self.socket.close()

    def send(self, request: bytes, timeout: float) -> None:
        self.socket.settimeout(timeout)
        try:
            self.socket.sendall(request)
        except TimeoutError:
            raise
        except OSError:
            # A server that refuses a request need not read it to its end, but its answer can still be read.
            with contextlib.suppress(OSError):
                socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def answers_within(self, timeout: float) -> bool:
        """Report whether the answer has begun, or `receive` will fail."""
        self.socket.settimeout(timeout)
        try:
            self._input.peek(1)
        except OSError as error:
            if isinstance(error, TimeoutError) and error.errno is None:  # With a number, it is that of TCP.
                return False
            self._failure = self._failure or error
        return True

    def receive(self, timeout: float | None = None) -> Response:
        if self._failure:
            raise self._failure
        if timeout:
            self.socket.settimeout(timeout)
        try:
            status = 100
            while status < 200:
                version, code, *_ = self._line().split()
                status = int(code)
                headers = self._headers()
            if not version.startswith(b"HTTP/1."):
                raise ValueError(version)
            reusable = version == b"HTTP/1.1" and b"close" not in headers.get(b"connection", b"").lower()
            if b"chunked" in headers.get(b"transfer-encoding", b"").lower():
                return Response(status, headers, self._chunks(), reusable)
            if b"content-length" in headers:
                return Response(status, headers, self._exactly(int(headers[b"content-length"]), 0), reusable)
            return Response(status, headers, b"" if status in (204, 304) else self._input.read(_MAX_BODY), False)
        except ValueError:
            raise ConnectionError("the answer is not HTTP") from None

    def _line(self) -> bytes:
        line = self._input.readline(_MAX_LINE)
        if not line.endswith(b"\n"):
            raise ValueError(line) if len(line) == _MAX_LINE else ConnectionError("the connection was closed")
        return line.strip()

    def _headers(self) -> dict[bytes, bytes]:
        headers: dict[bytes, bytes] = {}
        for _ in range(_MAX_HEADERS):
            if not (line := self._line()):
                return headers
            name, _colon, value = line.partition(b":")
            headers[name.lower()] = value.strip()
        raise ValueError("too many headers")

    def _chunks(self) -> bytes:
        body = bytearray()
        while size := int(self._line().partition(b";")[0], 16):
            body += self._exactly(size, len(body))
            if self._line():
                raise ValueError("a chunk is longer than its size")
        self._headers()
        return bytes(body)

    def _exactly(self, size: int, before: int) -> bytes:
        if not 0 <= size <= _MAX_BODY - before:
            raise ValueError(size)
        if len(data := self._input.read(size)) < size:
            raise ConnectionError("the connection was closed")
        return data
