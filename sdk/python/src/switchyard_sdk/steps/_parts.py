"""Divides a gather that is too large for one request. It does no I/O and reads no clock."""

from collections.abc import Callable

from msgspec.structs import replace

from .. import _wire
from .._adds import _sizes
from .._encoded import _envelope
from ..errors import NotRetryable, ServerError
from ._journal import GATHER, misuse

MAX_CHILDREN = 1000
"""Those of one record."""
_NO_PARTS = "upgrade the server to one with the feature large_gathers, or gather them in several steps"


def is_large(record: _wire.Record) -> bool:
    if record.type != GATHER or not record.children:
        return False
    payload_bytes = sum(len(child.task["json"]) for child in record.children)
    return len(record.children) > MAX_CHILDREN or payload_bytes > _sizes.MAX_BYTES


def was_too_large(record: _wire.Record, answer: object) -> bool:
    """The server also limits nested values, such as headers, and its operator can lower the size of a request."""
    is_gather = record.type == GATHER and bool(record.children)
    return is_gather and isinstance(answer, ServerError) and answer.reason == "REQUEST_TOO_LARGE"


def too_many(name: str, count: int) -> NotRetryable:
    return misuse(name, f"it has {count:,} children, but this server allows {MAX_CHILDREN:,}; {_NO_PARTS}")


def too_large(record: _wire.Record) -> NotRetryable:
    """Return the error for a server that takes no parts."""
    return misuse(record.name, f"its {len(record.children or ()):,} children do not fit into one request; {_NO_PARTS}")


def send(record: _wire.Record, post: Callable[[_wire.Record], _wire.Item | BaseException]) -> _wire.Item:
    """Post the parts of a gather in their order, and return the answer to the last."""
    children = record.children or []
    encoded = [_wire.encode(child) for child in children]
    most = MAX_CHILDREN
    offset = 0
    while True:
        end = offset + _sizes.fitting(iter(encoded[offset : offset + most]))
        part = replace(record, children=children[offset:end], children_total=len(children), children_offset=offset)
        if end < len(children):
            part.suspend_after = None
        answer = post(part)
        if was_too_large(part, answer):
            most = (end - offset) // 2
            if not most:
                problem = (
                    f"its child at index {offset} has {len(encoded[offset]):,} bytes, which is too large for a request"
                )
                raise misuse(record.name, f"{problem}; to offload large values, see {_envelope.GUIDE}")
        elif isinstance(answer, BaseException):
            raise answer
        elif end == len(children):
            return answer
        else:
            offset = end
