"""A task of Django's with the calls of the SDK."""

from __future__ import annotations

import functools
from typing import Any

from .._json import _annotations
from ..task import Prepared, Task
from ._api import base, normalize_json

_signature = functools.lru_cache(1024)(_annotations.signature)


def check_arguments(task: base.Task[..., Any], args: Any, kwargs: Any) -> None:
    """Raise TypeError unless the function takes them."""
    _signature(task.func).bind(*[None] * task.takes_context, *args, **kwargs)


class Adapter(Task[..., Any]):
    """It takes the arguments of the function, which the `declared` task carries as a list and a dict."""

    def __init__(self, declared: Task[..., Any], task: base.Task[..., Any]) -> None:
        vars(self).update(vars(declared))
        self._django = task
        self._django_handler: base.Task[..., Any] | None = None

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._django.call(*args, **kwargs)

    def prepare(self, /, *args: Any, **kwargs: Any) -> Prepared[Any]:
        check_arguments(self._django, args, kwargs)
        if (handler := self._django_handler) and "on_failure" in self.fields:
            try:
                check_arguments(handler, args, kwargs)
            except TypeError as error:
                raise TypeError(f"{handler.module_path} gets the arguments of {self.kind}: {error}") from None
        return super().prepare(normalize_json(args), normalize_json(kwargs))

    def _failure_handler(self, handler: object) -> dict[str, Any]:
        self._django_handler = None
        if isinstance(handler, Adapter):
            self._django_handler = handler._django
            handler = handler.using(priority=None, headers=None, key=None, keep_completed=None, keep_result=None)
        return super()._failure_handler(handler)
