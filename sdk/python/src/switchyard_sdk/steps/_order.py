"""The outcomes that the handler has yet to get, in the server's order. It does no I/O and reads no clock."""

import heapq
import itertools


class _Heap:
    """Names by their order, and then by their arrival."""

    def __init__(self) -> None:
        self.orders: dict[str, float] = {}
        self._items: list[tuple[float, int, str]] = []
        self._arrivals = itertools.count()

    def add(self, name: str, order: float) -> None:
        self.orders[name] = order
        heapq.heappush(self._items, (order, next(self._arrivals), name))

    def first(self, at_most: float) -> str | None:
        while self._items:
            order, _, name = self._items[0]
            if self.orders.get(name) == order:
                return name if order <= at_most else None
            heapq.heappop(self._items)
        return None


class Order:
    def __init__(self, known: int) -> None:
        self.known = known
        """All outcomes up to this order are known."""
        self._highest = known
        self._called = _Heap()
        self._uncalled = _Heap()

    @property
    def has_gap(self) -> bool:
        return self._highest > self.known

    def exists(self, order: int) -> None:
        self._highest = max(self._highest, order)

    def learned(self, order: int) -> None:
        self.exists(order)
        if order == self.known + 1:
            self.known = order

    def learned_all(self, order: int) -> None:
        self.known = max(self.known, order)

    def add_called(self, name: str, order: float) -> None:
        self._uncalled.orders.pop(name, None)
        self._called.add(name, order)

    def add_uncalled(self, name: str, order: float) -> None:
        if order:
            self._uncalled.add(name, order)

    def remove(self, name: str) -> None:
        self._called.orders.pop(name, None)

    def next(self) -> str | None:
        """Return the first step that has been called and has an outcome."""
        return self._called.first(self.known)

    def of(self, name: str) -> float:
        return self._called.orders[name]

    def is_ready(self, at_most: int) -> bool:
        """Report whether the next outcome has at most this order, and none is missing before it."""
        name = self._called.first(at_most)
        return name is not None and not self.missing_before(name)

    def missing_before(self, name: str) -> str | None:
        """Return the first step with an earlier outcome that has not been called."""
        return self._uncalled.first(self._called.orders[name])

    def skip_to(self, name: str) -> None:
        while missing := self.missing_before(name):
            del self._uncalled.orders[missing]
