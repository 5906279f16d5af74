"""Holds tasks back until a SQLAlchemy session has committed."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any

from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util import await_only

from .. import _threads
from ..errors import InvalidArguments

if TYPE_CHECKING:
    from ..task import Prepared


class _Pending:
    """The tasks of one session, by the transaction or savepoint in which they were added."""

    def __init__(self, session: Session, is_async: bool) -> None:
        self.tasks: defaultdict[SessionTransaction, list[Prepared[Any]]] = defaultdict(list)
        self._committed: SessionTransaction | None = None
        self._is_async = is_async
        event.listen(session, "after_commit", self._after_commit)
        event.listen(session, "after_transaction_end", self._after_end)

    def _after_commit(self, session: Session) -> None:
        # This event also follows a savepoint, and an exception in it would leave the session unusable.
        self._committed = _innermost(session)

    def _after_end(self, _: Session, transaction: SessionTransaction) -> None:
        tasks = self.tasks.pop(transaction, [])
        if transaction is not self._committed or not tasks:
            return
        if outer := transaction.parent:
            while not outer.nested and outer.parent:
                outer = outer.parent
            self.tasks[outer] += tasks
            return
        if self._is_async:
            await_only(_threads.call(lambda: _add(tasks)))
        else:
            _add(tasks)


def _add(tasks: list[Prepared[Any]]) -> None:
    if len(tasks) == 1:
        tasks[0]._add()
        return
    for app in dict.fromkeys(prepared.task.app for prepared in tasks):
        app._add_now([prepared for prepared in tasks if prepared.task.app is app])


def after_commit(target: Any, task: Prepared[Any]) -> None:
    if hasattr(target, "registry"):  # A scoped session.
        target = target()
    session = getattr(target, "sync_session", target)
    if not isinstance(session, Session):
        raise InvalidArguments(f"option `on_commit`: expected a session, got {type(target).__name__}")
    if "switchyard" not in session.info:
        session.info["switchyard"] = _Pending(session, session is not target)
    session.info["switchyard"].tasks[_innermost(session) or session.begin()].append(task)


def _innermost(session: Session) -> SessionTransaction | None:
    return session.get_nested_transaction() or session.get_transaction()
