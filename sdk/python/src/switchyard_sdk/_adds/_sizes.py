"""How much goes into one request, and what comes back for each task."""

from collections.abc import Iterator

from .. import _wire
from ..errors import ServerError

MAX_TASKS = 1000
MAX_BYTES = 2 << 20

Answer = _wire.Item | ServerError


def fitting(specs: Iterator[bytes]) -> int:
    """Return how many of the first tasks go into one request."""
    count = size = 0
    for spec in specs:
        size += len(spec)
        if count == MAX_TASKS or (count and size > MAX_BYTES):
            break
        count += 1
    return count
