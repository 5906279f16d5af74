"""Finds the tasks that `using(backend=...)` can send to a backend on which they are not declared."""

from __future__ import annotations

import copy
import sys
from types import ModuleType
from typing import Any

from ._api import base, task_backends


def imported_tasks() -> list[base.Task[..., Any]]:
    """Return the tasks of all backends, if there are several. Django keeps no list of them."""
    if len(task_backends.settings) < 2:
        return []
    # `isinstance` would evaluate lazy objects, and `vars` would load lazy modules.
    modules = (module for module in sys.modules.copy().values() if type(module) is ModuleType)
    return [value for module in modules for value in vars(module).copy().values() if base.Task in type(value).__mro__]


def replaced(task: base.Task[..., Any], **fields: object) -> base.Task[..., Any]:
    """Like `using`, but it does not declare the task on its new backend."""
    task = copy.copy(task)
    for name, value in fields.items():
        object.__setattr__(task, name, value)  # It is frozen.
    return task
