"""Requests to the server: connections, failover and retries."""

import contextlib
import copy
import logging
import math
import random
import re
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any
from urllib.parse import quote

import msgspec

from .. import _features, _reasons, _threads, _wire
from .._config import Address, Settings, addresses
from ..errors import InvalidArguments, ServerError, ServerTooOld, Unavailable, _seconds
from . import _calls
from ._budget import Budget
from ._connection import Response
from ._credentials import Certificates, KeyFile
from ._history import History
from ._pool import MAX_BACKUP_BYTES, Interrupt, Pool
from ._retries import Retries
from ._routes import Routes

log = logging.getLogger("switchyard")

RETRYABLE = _reasons.REFUSED | _reasons.INTERRUPTED | {"UNAVAILABLE"}
_MAYBE_TOO_OLD = ("INVALID_REQUEST", "UNKNOWN_METHOD", "FEATURE_NOT_ENABLED")
# One item can make the server refuse the whole request for these reasons.
MAYBE_ONE_ITEM = ("INVALID_REQUEST", "REQUEST_TOO_LARGE", "BATCH_TOO_LARGE", "FEATURE_NOT_ENABLED", "UNKNOWN_FEATURE")
FAILOVER_SECONDS = 4
_IDENTIFY_SECONDS = 1
_TASK_CALL = re.compile(r"/v1/namespaces/[^/]+/queues/([^/]+)/tasks(.*)")

_decode_items = msgspec.json.Decoder(_wire.Items).decode
_decode_hinted = msgspec.json.Decoder(_wire.Hinted).decode


def retryable(error: ServerError) -> bool:
    return error.reason in RETRYABLE or (error.reason == "QUOTA_EXCEEDED" and error.retry_after is not None)


def retryable_soon(error: ServerError) -> bool:
    """A disk stays full for long, and what waits for it must not hold up the rest of its batch."""
    return retryable(error) and error.reason != "DISK_FULL"


def _for_free() -> bool:
    return True


def item_error(error: _wire.ItemError) -> ServerError:
    return ServerError(error.reason, error.message, retry_after=_wire.seconds(error.retry_after))


class Transport:
    """The connections of one process. All methods block, and any thread can call them."""

    def __init__(
        self, settings: Settings, token: Callable[[], str] | None = None, parent: Transport | None = None
    ) -> None:
        """`parent` had the same settings before a fork."""
        self.settings = settings
        self._addresses = addresses(settings)
        self._routes = Routes(len(self._addresses), random.getrandbits(30))
        self._follows_hints = settings.follow_hints and len(self._addresses) > 1
        self._certificates: Certificates | None = None
        if any(a.tls for a in self._addresses):
            self._certificates = Certificates(settings, parent._certificates if parent else None)
        self._pools = [Pool(a, self._certificates if a.tls else None) for a in self._addresses]
        self._budget = Budget()
        self._token = token
        self._key_file: KeyFile | None = None
        if settings.api_key_file:
            self._key_file = KeyFile(settings.api_key_file, parent._key_file if parent else None)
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
        retries: Retries | None = None,
        history: History | None = None,
    ) -> bytes:
        """Repeat a request until it succeeds, is refused for good, or the deadline passes.

        The server may take `wait` seconds longer than usual. A request that can be interrupted is sent only once.
        """
        deadline = deadline or self.deadline(wait)
        call = self._follows_hints and _TASK_CALL.match(path)
        queue, action = call.groups() if call else ("", "")
        history = history or History()
        while True:
            at = self._routes.choose(queue, body if action == ":add" else None, time.monotonic())
            limit = deadline - time.monotonic()
            if len(self._addresses) > 1:
                limit = min(limit, wait + FAILOVER_SECONDS)
            try:
                data = self._exchange(at, method, path, body, max(limit, 0.1), interrupt, wait, history)
                if action in (":add", ":poll") and b'"hint"' in data:
                    self._follow(at, queue, data)
                return data
            except ServerError as error:
                if error.reason in _MAYBE_TOO_OLD and path != "/v1/server":
                    self.server_info(deadline, _features.needed(path, body))
                if error.reason == "UNAVAILABLE" or error.reason in _reasons.OTHER_ADDRESS:
                    self._routes.leave(at, time.monotonic())
                if not retryable(error) or interrupt or once:
                    raise
                retries = retries or self.retries(path, deadline)
                history.note(error)
                if not retries.wait([error]):
                    last = _explain(path, history, error)
                    raise last from last.__cause__

    def retries(self, path: str, deadline: float, to_the_end: bool = False) -> Retries:
        return Retries(None if _calls.urgent(path) else self._budget, deadline, to_the_end)

    def may_hedge(self) -> bool:
        return self._budget.allows_hedge(time.monotonic())

    def _pay(self) -> bool:
        return self._budget.withdraw(time.monotonic())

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
        retries = self.retries(path, deadline, to_the_end=True)
        history = History()
        post = partial(self.request, "POST", path, wait=wait, deadline=deadline, retries=retries, history=history)
        item_errors: defaultdict[int, list[ServerError]] = defaultdict(list)
        answers = self._batch(items, body, post)
        while again := [(i, a) for i, a in enumerate(answers) if isinstance(a, ServerError) and repeats(a)]:
            if not retries.wait([error for _, error in again]):
                for i, error in again:
                    answers[i] = _explain(path, history.with_errors(item_errors[i]), error)
                break
            for i, error in again:
                item_errors[i].append(error)
            repeated = self._batch([items[i] for i, _ in again], body, post)
            for (i, _), answer in zip(again, repeated, strict=True):
                answers[i] = answer
        return answers

    def _batch[T](
        self, items: Sequence[T], body: Callable[[Sequence[T]], bytes], post: Callable[[bytes], bytes]
    ) -> list[_wire.Item | ServerError]:
        try:
            return self.answers(post(body(items)), len(items))
        except ServerError as error:
            if len(items) == 1 or error.reason not in MAYBE_ONE_ITEM:
                return [error] * len(items)
            half = len(items) // 2
            return [a for part in (items[:half], items[half:]) for a in self._batch(part, body, post)]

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
        return self._key_file.key() if self._key_file else self.settings.api_key

    def close(self) -> None:
        for pool in self._pools:
            pool.close()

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

    def _exchange(
        self,
        at: int,
        method: str,
        path: str,
        body: bytes | None,
        limit: float,
        interrupt: Interrupt | None,
        wait: float = 0,
        history: History | None = None,
    ) -> bytes:
        address = self._addresses[at]
        body = body or b""
        backup = None
        if not interrupt and len(body) <= MAX_BACKUP_BYTES and _calls.can_back_up(method, path):
            backup = _for_free if _calls.urgent(path) else self._pay
        key_file = None if self._token else self._key_file
        for _ in range(2):
            key = self.credential()
            request = self._head(address, method, path, len(body), key) + body
            # A long poll has its own way past a dead connection.
            ping = b"" if backup or interrupt or wait else self._head(address, "GET", "/v1/server", 0, key)
            try:
                response = self._pools[at].exchange(request, limit, interrupt, backup, ping)
            except OSError as error:
                raise self._unreachable(address, error) from error
            if response.backed_up and history:
                history.note_backup()
            if response.status != 401 or not key_file or not key_file.replace(key):
                break
        if response.status != 200:
            raise _refusal(address, response)
        self.reached_at = time.monotonic()
        self._budget.succeeded(self.reached_at)
        if key_file:
            key_file.accepted(key)
        return response.body

    def _head(self, address: Address, method: str, path: str, length: int, key: str) -> bytes:
        """Every part of `path` that comes from a user is quoted."""
        head = f"{method} {address.prefix}{path} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: switchyard-python\r\n"
        if key:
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


def _explain(path: str, history: History, last: ServerError) -> ServerError:
    """A worker repeats its own calls, and needs their refusals as they are."""
    return last if _calls.urgent(path) else history.explain(last)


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
