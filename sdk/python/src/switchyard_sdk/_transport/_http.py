"""Requests to the server: connections, failover and retries."""

import contextlib
import copy
import logging
import math
import random
import re
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any
from urllib.parse import quote
lazy import ssl

import msgspec

from .. import _features, _reasons, _threads, _wire
from .._config import Address, Settings, addresses
from ..errors import InvalidArguments, ServerError, ServerTooOld, SwitchyardError, Unavailable, _seconds
from ._connection import Connection, Response
from ._routes import Routes

log = logging.getLogger("switchyard")

RETRYABLE = _reasons.REFUSED | _reasons.INTERRUPTED | {"UNAVAILABLE"}
_MAYBE_TOO_OLD = ("INVALID_REQUEST", "UNKNOWN_METHOD", "FEATURE_NOT_ENABLED")
# One item can make the server refuse the whole request for these reasons.
MAYBE_ONE_ITEM = ("INVALID_REQUEST", "REQUEST_TOO_LARGE", "BATCH_TOO_LARGE", "FEATURE_NOT_ENABLED", "UNKNOWN_FEATURE")
_FAILOVER_SECONDS = 4
_IDENTIFY_SECONDS = 1
_IDLE_CONNECTIONS = 64
_TASK_CALL = re.compile(r"/v1/namespaces/[^/]+/queues/([^/]+)/tasks(.*)")

_decode_items = msgspec.json.Decoder(_wire.Items).decode
_decode_hinted = msgspec.json.Decoder(_wire.Hinted).decode


def retryable(error: ServerError) -> bool:
    return error.reason in RETRYABLE or (error.reason == "QUOTA_EXCEEDED" and error.retry_after is not None)


def retryable_soon(error: ServerError) -> bool:
    """A disk stays full for long, and what waits for it must not hold up the rest of its batch."""
    return retryable(error) and error.reason != "DISK_FULL"


def backoff(failures: int) -> float:
    return min(0.02 * 2.0 ** min(failures, 10), 2) * random.uniform(0.5, 1)


def item_error(error: _wire.ItemError) -> ServerError:
    return ServerError(error.reason, error.message, retry_after=_wire.seconds(error.retry_after))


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


class Transport:
    """The connections of one process. All methods block, and any thread can call them."""

    def __init__(self, settings: Settings, token: Callable[[], str] | None = None) -> None:
        self.settings = settings
        self._addresses = addresses(settings)
        self._routes = Routes(len(self._addresses), random.getrandbits(30))
        self._follows_hints = settings.follow_hints and len(self._addresses) > 1
        self._idle: list[list[Connection]] = [[] for _ in self._addresses]
        self._tls = _tls_context(settings) if any(a.tls for a in self._addresses) else None
        self._token = token
        self._key_file = (-math.inf, "")
        self.reached_at = -math.inf
        self.root = "/v1/namespaces/" + quote(settings.namespace, safe="")

    def with_token(self, token: Callable[[], str]) -> Transport:
        """Return a transport that shares the connections."""
        other = copy.copy(self)
        other._token = token
        return other

    def path(self, queue: str, rest: str = "") -> str:
        if not queue.strip("."):
            raise InvalidArguments(f"{queue!r} is not the name of a queue")
        return f"{self.root}/queues/{quote(queue, safe='')}{rest}"

    def deadline(self, wait: float = 0) -> float:
        return time.monotonic() + wait + self.settings.request_timeout

    def json[T](self, method: str, path: str, body: object = None, into: type[T] | Any = Any) -> T:
        data = self.request(method, path, None if body is None else _wire.encode(body))
        return self.parse(data, lambda data: msgspec.json.decode(data, type=into, strict=False))

    def parse[T](self, data: bytes, decode: Callable[[bytes], T]) -> T:
        try:
            return decode(data)
        except msgspec.DecodeError as error:
            raise Unavailable(f"{self.settings.address} does not answer like Switchyard: {error}") from None

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        wait: float = 0,
        deadline: float | None = None,
        interrupt: Interrupt | None = None,
        once: bool = False,
    ) -> bytes:
        """Repeat a request until it succeeds, is refused for good, or the deadline passes.

        The server may take `wait` seconds longer than usual. A request that can be interrupted is sent only once.
        """
        deadline = deadline or self.deadline(wait)
        failures = 0
        call = self._follows_hints and _TASK_CALL.match(path)
        queue, action = call.groups() if call else ("", "")
        while True:
            at = self._routes.choose(queue, body if action == ":add" else None, time.monotonic())
            limit = deadline - time.monotonic()
            if len(self._addresses) > 1:
                limit = min(limit, wait + _FAILOVER_SECONDS)
            try:
                data = self._exchange(at, method, path, body, max(limit, 0.1), interrupt)
                if action in (":add", ":poll") and b'"hint"' in data:
                    self._follow(at, queue, data)
                return data
            except ServerError as error:
                if error.reason == "UNAUTHENTICATED" and (used := self._key_file[1]):
                    self._key_file = -math.inf, used
                    if self.credential() != used:  # It has just been rotated.
                        continue
                if error.reason in _MAYBE_TOO_OLD and path != "/v1/server":
                    self.server_info(deadline, _features.needed(path, body))
                if error.reason == "UNAVAILABLE" or error.reason in _reasons.OTHER_ADDRESS:
                    self._routes.leave(at, time.monotonic())
                if not retryable(error) or interrupt or once:
                    raise
                # The first failure is often an idle connection that the server has closed.
                pause = error.retry_after or (backoff(failures) if failures else 0)
                failures += 1
                if time.monotonic() + pause >= deadline:
                    raise
                log.debug("retrying %s %s in %.2f s: %s", method, path, pause, error)
                time.sleep(pause)

    def batch[T](
        self,
        path: str,
        items: Sequence[T],
        body: Callable[[Sequence[T]], bytes],
        *,
        wait: float = 0,
        deadline: float | None = None,
        repeats: Callable[[ServerError], bool] = retryable,
    ) -> list[_wire.Item | ServerError]:
        """Send items until each has an answer that a retry would not change. No item fails because of another."""
        deadline = deadline or self.deadline(wait)
        answers = self._batch(path, items, body, wait, deadline)
        failures = 0
        while again := [(i, a) for i, a in enumerate(answers) if isinstance(a, ServerError) and repeats(a)]:
            pause = max(error.retry_after or backoff(failures) for _, error in again)
            if time.monotonic() + pause >= deadline:
                break
            time.sleep(pause)
            failures += 1
            repeated = self._batch(path, [items[i] for i, _ in again], body, wait, deadline)
            for (i, _), answer in zip(again, repeated, strict=True):
                answers[i] = answer
        return answers

    def _batch[T](
        self, path: str, items: Sequence[T], body: Callable[[Sequence[T]], bytes], wait: float, deadline: float
    ) -> list[_wire.Item | ServerError]:
        try:
            data = self.request("POST", path, body(items), wait=wait, deadline=deadline)
            return self.answers(data, len(items))
        except ServerError as error:
            if len(items) == 1 or error.reason not in MAYBE_ONE_ITEM:
                return [error] * len(items)
            half = len(items) // 2
            return [a for part in (items[:half], items[half:]) for a in self._batch(path, part, body, wait, deadline)]

    def answers(self, data: bytes, count: int) -> list[_wire.Item | ServerError]:
        """Parse the answer to a batch of so many items."""
        results = self.parse(data, _decode_items).results
        if len(results) != count:
            raise Unavailable(f"{self.settings.address} has answered {len(results)} of {count} items")
        return [r if r.error is None else item_error(r.error) for r in results]

    def server_info(self, deadline: float | None = None, needed: Sequence[str] = ()) -> _wire.ServerInfo:
        """Describe the server, or raise ServerTooOld."""
        try:
            data = self.request("GET", "/v1/server", deadline=deadline)
            info = self.parse(data, lambda data: msgspec.json.decode(data, type=_wire.ServerInfo))
        except ServerError as error:
            if error.reason != "UNKNOWN_METHOD":
                raise
            info = _wire.ServerInfo()
        missing = [name for name in (*_features.ALWAYS, *needed) if name not in info.features]
        if missing:
            raise self.too_old(info, missing)
        return info

    def too_old(self, info: _wire.ServerInfo, missing: Sequence[str]) -> ServerTooOld:
        problem = f"the server at {self.settings.address} lacks features that this SDK needs ({', '.join(missing)})"
        if set(missing) <= set(info.pending_features):
            return ServerTooOld("FEATURE_NOT_ENABLED", f"{problem}; run `switchyard cluster upgrade finish`")
        return ServerTooOld("UNKNOWN_FEATURE", f"{problem}; upgrade the server")

    def credential(self) -> str:
        if self._token:
            return self._token()
        if not self.settings.api_key_file:
            return self.settings.api_key
        if time.monotonic() - self._key_file[0] > 1:
            try:
                with open(self.settings.api_key_file, encoding="utf-8-sig") as file:
                    self._key_file = time.monotonic(), file.read(64 << 10).strip()
            except (OSError, UnicodeError) as error:
                raise ServerError("UNAUTHENTICATED", f"cannot read api_key_file: {error}") from None
        return self._key_file[1]

    def close(self) -> None:
        for at in range(len(self._idle)):
            self._close_idle(at)

    def _follow(self, at: int, queue: str, answer: bytes) -> None:
        # The call has succeeded, even if its hint is unreadable, or the interpreter is exiting and starts no thread.
        with contextlib.suppress(msgspec.DecodeError, RuntimeError):
            hint = _decode_hinted(answer).hint
            if hint and self._routes.hinted(at, queue, hint.owners, time.monotonic()):
                for other in range(len(self._addresses)):
                    _threads.start(partial(self._identify, other))

    def _identify(self, at: int) -> None:
        try:
            data = self._exchange(at, "GET", "/v1/server", None, _IDENTIFY_SECONDS, None)
            self._routes.place(at, msgspec.json.decode(data, type=_wire.ServerInfo).node)
        except Exception as error:  # A token source can raise anything.
            self._routes.place(at, "")
            log.debug("cannot tell which node %s is: %s", self._addresses[at], error)

    def _close_idle(self, at: int) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._idle[at].pop().close()

    def _exchange(
        self, at: int, method: str, path: str, body: bytes | None, limit: float, interrupt: Interrupt | None
    ) -> bytes:
        address = self._addresses[at]
        idle = self._idle[at]
        request = self._head(address, method, path, len(body or b"")) + (body or b"")
        connection = None
        try:
            with contextlib.suppress(IndexError):
                connection = idle.pop()
            connection = connection or Connection(
                address, self._tls if address.tls else None, min(limit, _FAILOVER_SECONDS)
            )
            connection.send(request, limit)
            if interrupt:
                interrupt.sockets.add(connection.socket)
                if interrupt.fired:
                    interrupt.fire()
            response = connection.receive()
        except BaseException as error:
            if connection:
                connection.close()
            if not isinstance(error, OSError):
                raise
            self._close_idle(at)
            raise self._unreachable(address, error) from error
        finally:
            if interrupt and connection:
                interrupt.sockets.discard(connection.socket)
        if response.reusable and len(idle) < _IDLE_CONNECTIONS and not (interrupt and interrupt.fired):
            idle.append(connection)
        else:
            connection.close()
        if response.status != 200:
            raise _refusal(address, response)
        self.reached_at = time.monotonic()
        return response.body

    def _head(self, address: Address, method: str, path: str, length: int) -> bytes:
        """Every part of `path` that comes from a user is quoted."""
        head = f"{method} {address.prefix}{path} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: switchyard-python\r\n"
        if key := self.credential():
            if not (key.isascii() and key.isprintable()):
                raise ServerError("UNAUTHENTICATED", "the API key has characters that no key has")
            head += f"Authorization: Bearer {key}\r\n"
        return f"{head}Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n".encode()

    def _unreachable(self, address: Address, error: Exception) -> ServerError:
        if problem := getattr(error, "verify_message", None):
            advice = "set SWITCHYARD_CA to the certificate of its authority"
            return ServerError("TLS", f"cannot verify {address}: {problem}; {advice}")
        if "CERTIFICATE" in (getattr(error, "reason", None) or ""):  # OpenSSL's name of the alert.
            return ServerError(
                "TLS", f"{address} wants another client certificate ({error}); set client_cert and client_key"
            )
        advice = "start one with `switchyard dev`, or check SWITCHYARD_ADDRESS and whether it needs https://"
        if address.tls:
            advice = "check SWITCHYARD_ADDRESS, and that the server runs and uses TLS"
        return Unavailable(f"no answer from a Switchyard server at {address} ({error}); {advice}")


def _refusal(address: Address, response: Response) -> ServerError:
    status = response.status
    data = response.body
    header = response.headers.get(b"retry-after", b"")
    retry_after = None
    with contextlib.suppress(ValueError):
        retry_after = _seconds(header.decode()) if header else None
    try:
        refusal = msgspec.json.decode(data, type=_wire.Refusal)
    except msgspec.DecodeError:
        pass
    else:
        return ServerError(refusal.reason, refusal.message, refusal.metadata, retry_after)
    problem = f"{address} answers with status {status}, not like Switchyard: {data[:200].strip()!r}"
    if status in (404, 408, 429) or status >= 500:  # Proxies say this while they have no node.
        error = Unavailable(problem)
        error.retry_after = retry_after
        return error
    reasons = {401: "UNAUTHENTICATED", 403: "ACCESS_DENIED", 413: "REQUEST_TOO_LARGE"}
    return ServerError(reasons.get(status, "HTTP_ERROR"), problem)


def _tls_context(settings: Settings) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=settings.ca or None)
        if settings.client_cert:
            context.load_cert_chain(settings.client_cert, settings.client_key or None)
    except OSError as error:
        files = ", ".join(filter(None, [settings.ca, settings.client_cert, settings.client_key]))
        raise SwitchyardError(f"cannot load the certificates in {files}: {error}") from None
    return context
