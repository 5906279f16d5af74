"""The encoded forms of log lines and errors. They are shortened first: nobody could decode a part of an envelope."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from .. import _wire
from ..errors import InvalidArguments, InvalidEnvelope, ValueUnavailable
from . import _envelope, _info

if TYPE_CHECKING:
    from ..values._chain import Chain

PLACEHOLDER = "(encrypted)"
MAX_DETAILS = 4 << 10
MAX_ENCODED_ERROR = 16 << 10
"""For a server with the feature "encoded_errors". Others keep MAX_DETAILS."""
_MAX_LINE = 8 << 10
_MAX_STACK = 4 << 10
_LEAST_ROOM = 32
_CODEC_ERRORS = ValueUnavailable, InvalidEnvelope, InvalidArguments


class _Error(msgspec.Struct, omit_defaults=True):
    message: str
    stack: str
    details: _wire.Value | None = None


def cut(text: str, limit: int) -> str:
    """Take out the middle of a text that has more than `limit` bytes."""
    data = text.encode(errors="backslashreplace")
    if len(data) > limit:
        half = limit // 2 - 2
        data = data[:half] + "…".encode() + data[-half:]
    return data.decode(errors="ignore")


def _encode_within(
    codecs: Chain, info: _info.ValueInfo, room: int, limit: int, content: Callable[[int], object]
) -> _wire.Value:
    """Encode what `content` returns for the most room at which the stored form has at most `limit` bytes."""
    while room >= _LEAST_ROOM:
        stored = codecs.encode(_wire.encode(content(room)), info)
        if len(stored) <= limit:
            return _wire.Value(stored)
        room = room * 2 // 3
    raise InvalidEnvelope("the codecs make it too large")


def _decode[T](codecs: Chain, stored: _wire.Value, role: str, into: type[T]) -> T:
    try:
        return msgspec.json.decode(codecs.decode(stored, role).data(), type=into)
    except msgspec.DecodeError:
        raise InvalidEnvelope(f"the value does not have the form of its role, {role}") from None


def _withheld(error: Exception) -> str:
    """Take the place of a text that cannot be encoded, which must not be stored as it is."""
    return f"(withheld, because it cannot be encoded: {error})"


def encode_line(codecs: Chain, text: str, info: _info.ValueInfo) -> str:
    try:
        stored = _encode_within(codecs, info, _MAX_LINE, _MAX_LINE, lambda room: cut(text, room))
    except _CODEC_ERRORS as error:
        return _withheld(error)
    return bytes(stored.json).decode() if _envelope.parse(stored) else text


def decode_line(codecs: Chain | None, text: str) -> tuple[str, str]:
    """Return the text, and why it is only a placeholder."""
    stored = _wire.Value(payload=text.encode())
    if _envelope.parse(stored) is None:
        return text, ""
    if codecs is None:
        return PLACEHOLDER, f"the line {_envelope.NO_CODECS}"
    try:
        return _decode(codecs, stored, _info.LOG, str), ""
    except (ValueUnavailable, InvalidEnvelope) as error:
        return PLACEHOLDER, str(error)


def is_encoded(error: _wire.ErrorParts | None) -> bool:
    return bool(error and error.details and _envelope.parse(error.details))


def encode_error(codecs: Chain, error: _wire.ErrorParts, info: _info.ValueInfo, limit: int) -> _wire.ErrorParts:
    """Leave only the type readable. All else goes into the details, which have at most `limit` bytes."""

    def content(room: int) -> _Error:
        details = error.details
        if details and len(details.data()) > room:
            details = _wire.Value(text=cut(bytes(details.data()).decode(errors="replace"), room))
        return _Error(cut(error.message, room // 2), cut(error.stack, room), details)

    try:
        stored = _encode_within(codecs, info, _MAX_STACK, limit, content)
    except _CODEC_ERRORS as problem:
        return _wire.ErrorParts(error.type, _withheld(problem))
    return _wire.ErrorParts(error.type, PLACEHOLDER, details=stored) if _envelope.parse(stored) else error


def decode_error(codecs: Chain, error: _wire.ErrorParts) -> _wire.ErrorParts:
    """The server and workers may have added to the message. Any error that is not encoded stays as it is."""
    if not (error.details and is_encoded(error)):
        return error
    content = _decode(codecs, error.details, _info.ERROR, _Error)
    return _wire.ErrorParts(error.type, reveal(error.message, content.message), content.stack, content.details)


def readable_error(codecs: Chain | None, error: _wire.ErrorParts) -> _wire.ErrorParts:
    """Like `decode_error`, but an error that cannot be decoded keeps its placeholder."""
    try:
        return decode_error(codecs, error) if codecs else error
    except ValueUnavailable, InvalidEnvelope:
        return error


def reveal(text: str, message: str) -> str:
    return text.replace(PLACEHOLDER, message, 1)
