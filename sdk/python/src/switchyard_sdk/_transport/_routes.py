"""Decides which of a client's addresses gets a request. It does no I/O and reads no clock."""

import math
import threading
from collections.abc import Sequence

import msgspec

from .. import _wire

MAX_QUEUES = 1024
_MAX_OWNERS = 64
_SHUN_SECONDS = 5.0
_FIRST_GAP = 2.0
_LONGEST_GAP = 60.0
_MASK = (1 << 64) - 1
_GOLDEN = 0x9E3779B97F4A7C15

_decode_add = msgspec.json.Decoder(_wire.Add).decode


def partition_of(id: str, partitions: int) -> int:
    """Return where the server puts a task that has neither a key nor a unique value."""
    high, low = divmod(int(id.replace("-", ""), 16), 1 << 64)
    bits = (high ^ (low << 32 | low >> 32)) * _GOLDEN & _MASK
    bits = (bits ^ bits >> 32) * _GOLDEN & _MASK
    return bits * partitions >> 64


class Routes:
    """Addresses go by their index. Any thread can call the methods."""

    def __init__(self, addresses: int, seed: int) -> None:
        self._seed = seed
        self._current = seed % addresses
        self._nodes = [""] * addresses
        """The node at each address, if it is known."""
        self._shunned_until = [-math.inf] * addresses
        self._owners: dict[str, Sequence[str]] = {}
        """The last hint for each queue."""
        self._ask_at = -math.inf
        self._gap = _FIRST_GAP
        self._lock = threading.Lock()

    def choose(self, queue: str, add: bytes | None, now: float) -> int:
        """`add` is the body of a request that adds tasks."""
        if owners := self._owners.get(queue):
            first = self._first(add, len(owners))
            for i in range(first, first + len(owners)):
                for at, node in enumerate(self._nodes):
                    if node and node == owners[i % len(owners)] and now >= self._shunned_until[at]:
                        return at
        return self._current

    def leave(self, at: int, now: float) -> None:
        """Hints lead there again only once it has said who it is, since a new owner does not revoke an old hint."""
        self._nodes[at] = ""
        self._shunned_until[at] = now + _SHUN_SECONDS
        if at == self._current:
            self._current = (at + 1) % len(self._nodes)

    def place(self, at: int, node: str) -> None:
        self._nodes[at] = node

    def hinted(self, at: int, queue: str, owners: Sequence[str], now: float) -> bool:
        """Note the hint that an address has sent, and report whether to ask all addresses who they are."""
        if not 0 < len(owners) <= _MAX_OWNERS:
            return False
        with self._lock:
            self._owners[queue] = owners
            if len(self._owners) > MAX_QUEUES:
                del self._owners[next(iter(self._owners))]
            if len(owners) == 1 and owners[0] == self._nodes[at]:  # A sole owner sends no hint: this is another node.
                self._nodes[at] = ""
            if now < self._ask_at or all(not owner or owner in self._nodes for owner in owners):
                return False
            self._gap = _FIRST_GAP if now > self._ask_at + _LONGEST_GAP else min(2 * self._gap, _LONGEST_GAP)
            self._ask_at = now + self._gap
            return True

    def _first(self, add: bytes | None, partitions: int) -> int:
        if add and partitions > 1:
            try:
                tasks = _decode_add(add).tasks
                if len(tasks) == 1 and not (tasks[0].key or tasks[0].unique):
                    return partition_of(tasks[0].id, partitions)
            except ValueError, msgspec.DecodeError, RecursionError:
                pass  # Any node can say what is wrong with it.
        return self._seed
