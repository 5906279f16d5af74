"""The context variables that a handler starts with."""

import contextvars
import copy
from collections.abc import Callable


def snapshot() -> Callable[[], contextvars.Context]:
    """Return a function that makes copies of the present context.

    Values that are changed in place, such as the context of `decimal` or Sentry's scopes, are copied too. Otherwise
    they would leak from one task to the next.
    """
    base = contextvars.copy_context()
    mutable = [(var, v) for var, v in base.items() if isinstance(v, dict | list | set) or hasattr(type(v), "__copy__")]

    def fresh() -> contextvars.Context:
        context = base.copy()
        for var, value in mutable:
            try:
                context.run(var.set, copy.copy(value))
            except Exception:  # It refuses to be copied, so it is shared.
                continue
        return context

    return fresh if mutable else base.copy
