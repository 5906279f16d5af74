"""The stored form of an encoded value; see docs/reference/envelopes.md."""

import re
from collections.abc import Sequence
from typing import Annotated, Literal

import msgspec

from .. import _strict, _wire
from ..errors import InvalidEnvelope, ValueUnavailable

MAX_CODECS = 8
GUIDE = "docs/guides/values.md"
NO_CODECS = f"is encrypted or offloaded, but this App has no value_codecs; see {GUIDE}"


class Envelope(msgspec.Struct, gc=False):
    codecs: Annotated[list[str], msgspec.Meta(max_length=MAX_CODECS)]
    data: str
    tenant: object = ""
    """Another type than a str counts as none, like any unknown field."""

    def content(self) -> bytes:
        try:
            return msgspec.convert(self.data, bytes)
        except ValueError, msgspec.ValidationError:
            raise InvalidEnvelope("the data of the envelope is not base64") from None


# JSON can also spell the marker with escapes.
_may_have_marker = re.compile(rb'\s*\[\s*"[$\\]').match
_decode = msgspec.json.Decoder(tuple[Literal["$switchyard"], Envelope]).decode


def parse(value: _wire.Value) -> Envelope | None:
    data = value.json or value.payload
    if not data or not _may_have_marker(data):
        return None
    try:
        envelope: Envelope = _decode(data)[1]
    except ValueError, RecursionError, msgspec.DecodeError:
        return None
    return envelope


def has_marker(json: bytes | msgspec.Raw) -> bool:
    return bool(_may_have_marker(json) and msgspec.json.decode(json)[0] == "$switchyard")


def tenant_in(envelope: Envelope | None) -> str:
    return envelope.tenant if envelope and isinstance(envelope.tenant, str) else ""


def write(codecs: list[str], data: bytes, tenant: str, digests: Sequence[str]) -> msgspec.Raw:
    fields: dict[str, object] = {"codecs": codecs, "data": data}
    if tenant:
        fields["tenant"] = tenant
    if digests:
        fields["digests"] = digests
    return msgspec.Raw(_wire.encode(("$switchyard", fields)))


def from_frame(frame: bytes) -> _wire.Value:
    format = frame[:1]
    data = frame[1:]
    if format == b"j" and data:
        return _wire.Value(msgspec.Raw(data))
    if format == b"b":
        return _wire.Value(payload=data)
    if format != b"t":
        raise InvalidEnvelope("the envelope holds neither JSON, text nor bytes")
    try:
        return _wire.Value(text=data.decode())
    except UnicodeError:
        raise InvalidEnvelope("the text in the envelope is not UTF-8") from None


def warn_if_encoded(value: _wire.Value | None, subject: str) -> bool:
    """For an app without codecs. Report whether the value is an envelope."""
    if value is None or parse(value) is None:
        return False
    _strict.warn(f"{subject} {NO_CODECS}")
    return True


def unreadable(problem: str) -> ValueUnavailable:
    error = ValueUnavailable(problem)
    error._reading = True
    return error
