"""A relay for tests. Unlike the real one, it can look into a transaction that never commits."""

from typing import Any

from . import _threads
from ._database import _sql
from .task import Prepared

_TAKE = """WITH taken AS (
    DELETE FROM switchyard_outbox.tasks WHERE id = ANY (string_to_array(%(ids)s, ',')::uuid[]) RETURNING id, seq
) SELECT coalesce(string_agg(id::text, ' ' ORDER BY seq), '') FROM taken"""


class Relay:
    """It takes only the rows that this process has written. A `transaction` of None stands for those of Django."""

    def __init__(self) -> None:
        self._written: dict[str, Prepared[Any]] = {}

    def note(self, prepared: Prepared[Any]) -> None:
        if prepared.task.transaction is not None:
            self._written[prepared.handle.id] = prepared

    def run(self, transaction: object) -> bool:
        """Return whether there were any."""
        return self._add([_sql.scalar(target, _TAKE, self._ids()) for target in self._targets(transaction)])

    async def run_async(self, transaction: object) -> bool:
        taken = [await _sql.scalar_async(target, _TAKE, self._ids()) for target in self._targets(transaction)]
        return any(taken) and await _threads.call(lambda: self._add(taken))

    def _targets(self, transaction: object) -> set[object]:
        aliases = {p.task.transaction for p in self._written.values() if isinstance(p.task.transaction, str)}
        return {*aliases} if transaction is None else {*aliases, _sql.checked(transaction)}

    def _ids(self) -> dict[str, str]:
        return {"ids": ",".join(self._written)}

    def _add(self, taken: list[str]) -> bool:
        for id in " ".join(taken).split():
            if prepared := self._written.pop(id, None):
                prepared.task.app.client.adds(prepared.task.queue, "").add(prepared._encode())
        return any(taken)
