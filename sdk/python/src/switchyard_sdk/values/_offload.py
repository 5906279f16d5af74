"""The codec `offload`."""

import contextvars
import hashlib
import inspect
import os
import re
import threading
import time
from collections.abc import Callable
from concurrent import futures
from typing import Self

from .. import _threads
from .._encoded._envelope import GUIDE
from .._encoded._job_values import read_deadline
from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable, _ValueTooLarge
from ._directory import Directory

_ABOVE = 32 << 10
_MAX_BYTES = 256 << 20
_TIMEOUT_SECONDS = 60
_MAX_CALLS = 256  # including those that nobody waits for any more
_NAME = re.compile(rb"[0-9a-f]{64}")
_MUST_BLOCK = "must be a plain function that returns when it is done; the SDK calls it off the event loop"


class Offload:
    """Keeps values of more than `above` bytes in your store, and only their names on the server.

    `put(name, data)` returns once the data is durable, and `get(name)` returns it. Both are plain functions that any
    thread can call, and get `timeout` seconds. A name is the hash of its data. It is put again each time that it is
    used, so that the store's expiry starts anew. Values of more than `max_bytes` are refused.

    For a name that the store does not have, `get` returns None or raises FileNotFoundError. A task then waits until it
    is a day old. After any other error, it waits without limit. A call cannot be interrupted, so give the store's
    client timeouts of its own.
    """

    name = "offload"

    def __init__(
        self,
        put: Callable[[str, bytes], object],
        get: Callable[[str], bytes | None],
        above: int = _ABOVE,
        *,
        max_bytes: int = _MAX_BYTES,
        timeout: float = _TIMEOUT_SECONDS,
    ) -> None:
        for role, fn in ("put", put), ("get", get):
            if not callable(fn) or inspect.iscoroutinefunction(fn):
                raise InvalidArguments(f"`{role}` {_MUST_BLOCK}")
        if not (isinstance(above, int) and isinstance(max_bytes, int) and 0 <= above <= max_bytes):
            raise InvalidArguments("`above` must be a number of bytes, from 0 to `max_bytes`")
        if not (isinstance(timeout, int | float) and 0 < timeout <= threading.TIMEOUT_MAX):
            raise InvalidArguments("`timeout` must be a number of seconds above 0")
        self._put = put
        self._get = get
        self._above = above
        self._max_bytes = max_bytes
        self._timeout = timeout
        self._calls = threading.Semaphore(_MAX_CALLS)

    @classmethod
    def directory(
        cls,
        path: str | os.PathLike[str],
        above: int = _ABOVE,
        *,
        max_bytes: int = _MAX_BYTES,
        timeout: float = _TIMEOUT_SECONDS,
    ) -> Self:
        """Offload to a directory that all producers and workers share. It is created if it is missing."""
        if not path:
            raise InvalidArguments("the path of the directory is empty")
        if "://" in str(path):
            raise InvalidArguments(f"a directory is a path, not a URL; for S3, see {GUIDE}")
        store = Directory(path)
        return cls(store.put, store.get, above, max_bytes=max_bytes, timeout=timeout)

    def encode(self, data: bytes) -> bytes | None:
        """Store large data, and return its name."""
        if len(data) <= self._above:
            return None
        if len(data) > self._max_bytes:
            raise _ValueTooLarge(f"the value has {len(data)} bytes, but `max_bytes` is {self._max_bytes}; see {GUIDE}")
        name = hashlib.sha256(data).hexdigest()
        self._call(f"put({name})", lambda: self._put(name, data))
        return name.encode()

    def decode(self, data: bytes) -> bytes:
        """Fetch the data of a name, and check its hash."""
        if not _NAME.fullmatch(data):
            raise InvalidEnvelope("the name of the offloaded value is not a SHA-256")
        name = data.decode()
        try:
            stored = self._call(f"get({name})", lambda: self._get(name))
        except ValueUnavailable as error:
            if _says_missing(error.__cause__, name):
                raise _missing(name, str(error)) from error.__cause__
            raise
        if stored is None:
            raise _missing(name, "its `get` has returned None")
        if not isinstance(stored, bytes | bytearray | memoryview):
            raise ValueUnavailable(f"the store's get({name}) has returned {type(stored).__name__}, not bytes")
        if hashlib.sha256(stored).hexdigest() != name:
            raise InvalidEnvelope(f"the offloaded value {name} has changed in the store")
        return bytes(stored)

    def _call(self, description: str, fn: Callable[[], object]) -> object:
        """A blocked call cannot be interrupted, so it gets a thread that can be left behind."""
        future: futures.Future[object] = futures.Future()
        context = contextvars.copy_context()

        def run() -> None:
            try:
                future.set_result(context.run(_threads.with_cleanup, fn))
            except BaseException as error:
                future.set_exception(error)

        timeout = max(min(self._timeout, read_deadline.get() - time.monotonic()), 0)
        deadline = time.monotonic() + timeout
        if timeout:
            if not self._calls.acquire(timeout=timeout):
                problem = f"{_MAX_CALLS} earlier calls have not returned; give the store's client a timeout"
                raise ValueUnavailable(f"the store's {description} cannot start, because {problem}")
            future.add_done_callback(lambda _: self._calls.release())
            _threads.start(run)
        if not futures.wait([future], deadline - time.monotonic()).done:
            raise ValueUnavailable(f"the store's {description} has not returned within {timeout:.3g} s")
        try:
            result = future.result()
        except InvalidEnvelope, MemoryError:
            raise
        except Exception as error:
            raise ValueUnavailable(f"the store's {description} has failed: {type(error).__name__}: {error}") from error
        if inspect.iscoroutine(result):
            result.close()
        if _is_deferred(result):
            raise ValueUnavailable(
                f"the store's {description} has returned a {type(result).__name__}; it {_MUST_BLOCK}"
            )
        return result


def _says_missing(error: BaseException | None, name: str) -> bool:
    """An error about another file or key, such as the store's directory or credentials, is an outage."""
    if isinstance(error, FileNotFoundError):
        return error.filename is None or name in str(error.filename)
    if isinstance(error, KeyError):
        return error.args == (name,)
    match getattr(error, "response", None):
        case {"Error": {"Code": "NoSuchKey"}}:  # boto3
            return True
    return False


def _missing(name: str, cause: str) -> ValueUnavailable:
    error = ValueUnavailable(f"the store no longer has the value {name}: {cause}")
    error._missing = True
    return error


def _is_deferred(result: object) -> bool:
    lazy = inspect.isgenerator(result) or inspect.isasyncgen(result)
    return lazy or inspect.isawaitable(result) or isinstance(result, futures.Future)
