"""Passes values through the codecs of an app."""

import inspect
import logging
import re
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Protocol

from msgspec import Raw

from .. import _threads, _wire
from .._encoded import _envelope
from .._encoded._info import NEVER_OFFLOADED, ValueInfo
from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable, _ValueTooLarge
from ._encryption import Encryption
from ._encryption2 import MAX_OVERHEAD
from ._header import VERSION_2, Header
from ._offload import Offload

log = logging.getLogger("switchyard")

_MAX_INLINE_BYTES = 64 << 10
_RETRY_SECONDS = 60
_mentions_offload = re.compile(rb'"offload"').search


class ValueCodec(Protocol):
    """Transforms stored values. Its methods may block, and any thread can call them.

    It can also have `required = True`, to refuse values that it has not encoded, and `digests(data)`, which returns
    a keyed digest for each of its keys. A codec whose output is random needs that, and it must not block.
    """

    @property
    def name(self) -> str:
        """It is stored with each value, and selects the codec that decodes it."""

    def encode(self, data: bytes, /) -> bytes | None:
        """Return new bytes, or None to leave these as they are."""

    def decode(self, data: bytes, /) -> bytes:
        """Undo `encode`. Raise `InvalidEnvelope` if no retry can help."""


class TaskValueCodec(ValueCodec, Protocol):
    """A codec that learns which task a value belongs to, for example to choose a key.

    A value can be read in other places, as a child's result is by its parent, so `decode` must find all that it needs
    in the data. To send a signal or a message, the App looks up the task, which takes the rights `read` and `payloads`.
    """

    def encode_for(self, data: bytes, info: ValueInfo, /) -> bytes | None:
        """Take the place of `encode`."""


class Chain:
    """Its methods block, unless the value can be handled *inline*: quickly, and without I/O."""

    def __init__(self, codecs: Iterable[ValueCodec], encodes_texts: bool = False) -> None:
        self._codecs = _by_name(codecs)
        self.encodes_texts = encodes_texts
        """Logs and errors pass through the codecs too."""
        if encodes_texts and not self._codecs.keys() - {Offload.name}:
            raise InvalidArguments("encode_logs_and_errors needs value_codecs with a codec that encrypts")
        self._readers = {other.name: other for other in map(_other_version, self._codecs.values())} | self._codecs
        self._required = [codec for codec in self._codecs.values() if getattr(codec, "required", False)]
        self.needs_task = any(map(_needs_task, self._codecs.values()))
        """A codec wants to know more of a value than its role."""
        self._inline_bytes = min(map(_inline_bytes, self._codecs.values()), default=0)

    def encodes_inline(self, json: bytes | Raw) -> bool:
        return len(json) < self._inline_bytes

    def decodes_inline(self, value: _wire.Value | None) -> bool:
        data = (value.json or value.payload) if value else None
        return not data or (len(data) < self._inline_bytes and not _mentions_offload(data))

    def encode(self, json: bytes | Raw, info: ValueInfo, digests: Sequence[str] = ()) -> Raw:
        data = b"j" + json
        names = []
        tenant = ""
        for name, codec in self._codecs.items():
            if name == Offload.name and info.role in NEVER_OFFLOADED:
                continue
            encode_for = getattr(codec, "encode_for", None)
            encoded = _apply(name, encode_for, data, info) if encode_for else _apply(name, codec.encode, data)
            if encoded is None:
                continue
            data = encoded
            names.append(name)
            if name == VERSION_2:
                tenant = Header.read(data)[0].tenant
        if names or _envelope.has_marker(json):
            return _envelope.write(names, data, tenant, digests)
        return Raw(json)

    async def encode_async(self, json: bytes, info: ValueInfo) -> Raw:
        if self.encodes_inline(json):
            return self.encode(json, info)
        return await _threads.call(partial(self.encode, json, info))

    def encode_with_retries(
        self, json: bytes | Raw, info: ValueInfo, sleep: Callable[[float], None] = time.sleep
    ) -> Raw:
        deadline = time.monotonic() + _RETRY_SECONDS
        pause = 0.1
        while True:
            try:
                return self.encode(json, info)
            except ValueUnavailable as error:
                if time.monotonic() + pause >= deadline:
                    raise
                log.warning("cannot encode a value yet: %s", error)
            sleep(pause)
            pause = min(2 * pause, 5)

    def encode_signal(self, name: str, json: Raw, info: ValueInfo) -> Raw:
        return self.encode(json, info, self.digests(f"signal\n{info.id.lower()}\n{name}\nj".encode() + json))

    def decode(self, value: _wire.Value, role: str) -> _wire.Value:
        envelope = _envelope.parse(value)
        names = envelope.codecs if envelope else []
        for name in names:
            if name not in self._readers:
                raise _envelope.unreadable(f"the value needs the codec {name[:64]!r}, which this App lacks")
        for codec in self._required:
            if codec.name not in names and _other_version(codec).name not in names:
                raise InvalidEnvelope(f"the value is not encoded with {codec.name!r}, which this App requires")
        if envelope is None:
            return value
        data = envelope.content()
        try:
            for name in reversed(names):
                if name == VERSION_2:
                    _check_header(data, role, _envelope.tenant_in(envelope))
                decoded = _apply(name, self._readers[name].decode, data)
                if decoded is None:
                    raise ValueUnavailable(f"the codec {name!r} has returned None from `decode`")
                data = decoded
        except ValueUnavailable as error:
            error._reading = True
            raise
        return _envelope.from_frame(data)

    def decode_or_defer(self, value: _wire.Value | None, role: str) -> _wire.Value | None:
        """An absent value stays absent, and one that cannot be decoded raises when it is read."""
        if value is None or not value._is_present():
            return value
        try:
            return self.decode(value, role)
        except (ValueUnavailable, InvalidEnvelope) as error:
            return _wire.Unreadable.because(error)

    def digests(self, data: bytes) -> list[str]:
        for name, codec in self._codecs.items():
            try:
                digests = list(codec.digests(data) or ()) if hasattr(codec, "digests") else []
            except Exception as error:
                raise _failure(name, error) from error
            if digests:
                return digests
        return []


def _by_name(codecs: Iterable[ValueCodec]) -> dict[str, ValueCodec]:
    if not isinstance(codecs, Sequence):
        raise InvalidArguments(f"value_codecs must be a list, not {type(codecs).__name__}")
    found: dict[str, ValueCodec] = {}
    for number, codec in enumerate(codecs, 1):
        name = getattr(codec, "name", None)
        methods = [getattr(codec, method, None) for method in ("encode", "decode")]
        if isinstance(codec, type) or not (name and isinstance(name, str) and all(map(callable, methods))):
            raise InvalidArguments(f"value codec {number} is not an object with `name`, `encode` and `decode`")
        if any(map(inspect.iscoroutinefunction, methods)):
            raise InvalidArguments(f"the codec {name!r} needs plain methods; the SDK calls them off the event loop")
        if name in found:
            raise InvalidArguments(f"two value codecs are named {name!r}")
        if name in (Encryption.name, VERSION_2) and Offload.name in found:
            raise InvalidArguments("put Encryption before Offload, or the store would get plain values")
        found[name] = codec
    if len(found) > _envelope.MAX_CODECS:
        raise InvalidArguments(f"an App can have at most {_envelope.MAX_CODECS} value codecs")
    return found


def _other_version(codec: ValueCodec) -> ValueCodec:
    """Return the version that Encryption reads but does not write. Any other codec has only one."""
    other: ValueCodec = getattr(codec, "_other_version", codec)
    return other


def _needs_task(codec: ValueCodec) -> bool:
    return hasattr(codec, "encode_for") and not (type(codec) is Encryption and codec._role_only)


def _check_header(data: bytes, role: str, tenant: str) -> None:
    """Compare the header with the place where the value was found. The codec then authenticates it."""
    header, _ = Header.read(data)
    if header.tenant != tenant:
        raise InvalidEnvelope("the header of the encrypted value is damaged")
    if header.role != role:
        raise InvalidEnvelope(f"the value was encrypted as a {header.role}, not as a {role}")


def _inline_bytes(codec: ValueCodec) -> int:
    """Any other codec, even a subclass, may do I/O."""
    if type(codec) is Encryption and codec._role_only:
        return _MAX_INLINE_BYTES
    if type(codec) is Offload:
        return min(codec._above - MAX_OVERHEAD, _MAX_INLINE_BYTES)
    return 0


def _apply(name: str, method: Callable[..., object], *args: Any) -> bytes | None:
    try:
        result = method(*args)
    except ValueUnavailable, InvalidEnvelope, _ValueTooLarge, MemoryError:
        raise
    except Exception as error:
        raise _failure(name, error) from error
    if result is None or type(result) is bytes:
        return result
    if isinstance(result, bytes | bytearray | memoryview):
        return bytes(result)
    raise ValueUnavailable(f"the codec {name!r} has returned {type(result).__name__}, not bytes")


def _failure(name: str, error: Exception) -> ValueUnavailable:
    return ValueUnavailable(f"the codec {name!r} has failed: {type(error).__name__}: {error}")
