"""Adding tasks when a database transaction commits."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from ..errors import InvalidArguments

if TYPE_CHECKING:
    from ..task import Prepared


def is_django(target: object) -> bool:
    return isinstance(target, bool | str)


def overrules(on_commit: object, transaction: object) -> bool:
    """Return whether `on_commit` asks for something that an inherited `transaction` does not do."""
    wanted, inherited = ("default" if target is True else target for target in (on_commit, transaction))
    return wanted is not None and wanted != inherited


def after_commit(target: Any, task: Prepared[Any]) -> None:
    if is_django(target) and "django.db" in sys.modules:
        from django.db import transaction

        transaction.on_commit(task._add, using=None if target is True else target)
    elif type(target).__module__ != "builtins" and "sqlalchemy.orm" in sys.modules:
        from ._sqlalchemy import after_commit

        after_commit(target, task)
    else:
        raise InvalidArguments("option `on_commit`: expected a SQLAlchemy session, or in Django True or an alias")
