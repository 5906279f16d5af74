"""Passes values through the codecs of an app."""

import inspect
import logging
import re
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from msgspec import Raw

from .. import _threads, _wire
from .._encoded import _envelope
from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable, _ValueTooLarge
from ._encryption import MAX_OVERHEAD, Encryption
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


class Chain:
    """Its methods block, unless the value can be handled *inline*: quickly, and without I/O."""

    def __init__(self, codecs: Iterable[ValueCodec]) -> None:
        self._codecs = _by_name(codecs)
        self._required = [name for name, codec in self._codecs.items() if getattr(codec, "required", False)]
        self._inline_bytes = min(map(_inline_bytes, self._codecs.values()), default=0)

    def encodes_inline(self, json: bytes | Raw) -> bool:
        return len(json) < self._inline_bytes

    def decodes_inline(self, value: _wire.Value | None) -> bool:
        data = (value.json or value.payload) if value else None
        return not data or (len(data) < self._inline_bytes and not _mentions_offload(data))

    def encode(self, json: bytes | Raw, digests: Sequence[str] = ()) -> Raw:
        data = b"j" + json
        names = []
        for name, codec in self._codecs.items():
            encoded = _apply(name, codec.encode, data)
            if encoded is not None:
                data = encoded
                names.append(name)
        if names or _envelope.has_marker(json):
            return _envelope.write(names, data, digests)
        return Raw(json)

    async def encode_async(self, json: bytes) -> Raw:
        if self.encodes_inline(json):
            return self.encode(json)
        return await _threads.call(lambda: self.encode(json))

    def encode_with_retries(self, json: bytes | Raw, sleep: Callable[[float], None] = time.sleep) -> Raw:
        deadline = time.monotonic() + _RETRY_SECONDS
        pause = 0.1
        while True:
            try:
                return self.encode(json)
            except ValueUnavailable as error:
                if time.monotonic() + pause >= deadline:
                    raise
                log.warning("cannot encode a value yet: %s", error)
            sleep(pause)
            pause = min(2 * pause, 5)

    def encode_signal(self, task_id: str, name: str, json: Raw) -> Raw:
        return self.encode(json, self.digests(f"signal\n{task_id.lower()}\n{name}\nj".encode() + json))

    def decode(self, value: _wire.Value) -> _wire.Value:
        envelope = _envelope.parse(value)
        names = envelope.codecs if envelope else []
        for name in names:
            if name not in self._codecs:
                raise _envelope.unreadable(f"the value needs the codec {name[:64]!r}, which this App lacks")
        for name in self._required:
            if name not in names:
                raise InvalidEnvelope(f"the value is not encoded with {name!r}, which this App requires")
        if envelope is None:
            return value
        data = envelope.content()
        try:
            for name in reversed(names):
                decoded = _apply(name, self._codecs[name].decode, data)
                if decoded is None:
                    raise ValueUnavailable(f"the codec {name!r} has returned None from `decode`")
                data = decoded
        except ValueUnavailable as error:
            error._reading = True
            raise
        return _envelope.from_frame(data)

    def decode_or_defer(self, value: _wire.Value | None) -> _wire.Value | None:
        """An absent value stays absent, and one that cannot be decoded raises when it is read."""
        if value is None or not value._is_present():
            return value
        try:
            return self.decode(value)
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
        if name == Encryption.name and Offload.name in found:
            raise InvalidArguments("put Encryption before Offload, or the store would get plain values")
        found[name] = codec
    if len(found) > _envelope.MAX_CODECS:
        raise InvalidArguments(f"an App can have at most {_envelope.MAX_CODECS} value codecs")
    return found


def _inline_bytes(codec: ValueCodec) -> int:
    """Any other codec, even a subclass, may do I/O."""
    if type(codec) is Encryption:
        return _MAX_INLINE_BYTES
    if type(codec) is Offload:
        return min(codec._above - MAX_OVERHEAD, _MAX_INLINE_BYTES)
    return 0


def _apply(name: str, method: Callable[[bytes], object], data: bytes) -> bytes | None:
    try:
        result = method(data)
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
