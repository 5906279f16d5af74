"""Keys for each tenant."""

import inspect
import math
import os
import re
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Self

from .._encoded._info import ValueInfo
from ..errors import InvalidArguments, InvalidEnvelope, KeyDestroyed, ValueUnavailable
from . import _keys

_DESTROYED = "destroyed"
_MAX_TENANT_BYTES = 255
_MAX_CACHED = 10_000
_NOT_IN_FILE_NAMES = re.compile(rb"^\.|[^A-Za-z0-9._@-]")


def _fairness_key(info: ValueInfo) -> str:
    return info.fairness_key


class _Cached:
    """The last answer for a tenant."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        """It lets threads share one call."""
        self.keys: dict[str, bytes] = {}
        """Empty if they were destroyed."""
        self.expires = -math.inf


class Tenants:
    """Gives each tenant keys of its own. Once they are destroyed, nobody can read its values, even in old backups.

    `keys(tenant)` returns them in the form of the shared keys. It may block, so it needs timeouts of its own. It
    reports destroyed keys with the text "destroyed" or by raising `KeyDestroyed`, and the tenant's tasks then die.
    They wait after any other exception, or None. Its answers are used for `cache_time`.

    `of(info)` returns the tenant of a task, by default its fairness key. A child without a tenant has that of its
    parent, and any other task uses the shared keys. All values of a task have its payload's tenant, if that has one.
    """

    def __init__(
        self,
        keys: Callable[[str], str | None],
        *,
        of: Callable[[ValueInfo], str | None] = _fairness_key,
        cache_time: float | timedelta = 60,
    ) -> None:
        for name, function in ("keys", keys), ("of", of):
            if not callable(function) or inspect.iscoroutinefunction(function):
                raise InvalidArguments(f"`{name}` must be a plain function; the SDK calls it off the event loop")
        seconds = cache_time.total_seconds() if isinstance(cache_time, timedelta) else cache_time
        if not (isinstance(seconds, int | float) and seconds >= 0):
            raise InvalidArguments("`cache_time` must be a timedelta or a number of seconds, from 0 on")
        self._keys = keys
        self._of = of
        self._cache_seconds = seconds
        self._lock = threading.Lock()
        self._cached: dict[str, _Cached] = {}

    @classmethod
    def directory(
        cls,
        path: str | os.PathLike[str],
        *,
        of: Callable[[ValueInfo], str | None] = _fairness_key,
        cache_time: float | timedelta = 60,
    ) -> Self:
        """Read a file for each tenant.

        It is named after the tenant, with %XX for a leading dot and for each byte but letters, digits and . _ - @.
        """
        if not path:
            raise InvalidArguments("the path of the directory is empty")
        root = os.path.abspath(path)

        def read(tenant: str) -> str:
            name = _NOT_IN_FILE_NAMES.sub(lambda byte: b"%%%02X" % byte[0][0], tenant.encode())
            try:
                return _keys.read(os.path.join(root, name.decode()))
            except FileNotFoundError as error:
                advice = f"if they were destroyed, write {_DESTROYED!r} to that file"
                raise ValueUnavailable(f"there is no {error.filename}; {advice}") from None

        return cls(read, of=of, cache_time=cache_time)

    def _owner(self, info: ValueInfo) -> str:
        """Return the tenant of a value, or ""."""
        tenant: object = info.tenant or self._of(info)
        if tenant in (None, ""):
            return self._owner(info.parent) if info.parent else ""
        if not isinstance(tenant, str) or len(tenant.encode()) > _MAX_TENANT_BYTES:
            raise InvalidEnvelope(f"a tenant must be a str of at most {_MAX_TENANT_BYTES} bytes")
        return tenant

    def _keys_of(self, tenant: str, needed: str | None) -> dict[str, bytes]:
        with self._lock:
            cached = self._cached.get(tenant)
            if cached is None:
                if len(self._cached) == _MAX_CACHED:
                    del self._cached[next(iter(self._cached))]
                cached = self._cached[tenant] = _Cached()
        with cached.lock:
            # Another program may have seen a new key first.
            may_be_new = cached.keys and needed and needed not in cached.keys
            if may_be_new or time.monotonic() >= cached.expires:
                cached.keys = self._fetch(tenant)
                cached.expires = time.monotonic() + self._cache_seconds
            if not cached.keys:
                raise KeyDestroyed(f"the keys of the tenant {tenant!r} were destroyed")
            return cached.keys

    def _fetch(self, tenant: str) -> dict[str, bytes]:
        try:
            text = self._keys(tenant) or ""
            if isinstance(text, str) and [entry.strip() for entry in _keys.entries(text)] == [_DESTROYED]:
                return {}
            return _keys.parse(text)
        except KeyDestroyed:
            return {}
        except Exception as error:
            problem = f"{type(error).__name__}: {error}"
            raise ValueUnavailable(f"cannot get the keys of the tenant {tenant!r}: {problem}") from error
