"""Looks after a worker's connections to databases and caches, as Django does around a request."""

import contextlib
import threading
from collections.abc import Iterator
from typing import Any

from asgiref.sync import SyncToAsync
from django.core.cache import caches
from django.db import close_old_connections, connections, reset_queries

from ..app import App
from ..job import Job

_thread = threading.local()
_coroutines: set[Job] = set()


def install(app: App) -> None:
    """Surround the app's own middleware and hooks too, since they may use the database."""

    @contextlib.contextmanager
    def like_a_request(job: Job) -> Iterator[None]:
        with _caches_of_thread(), _coroutine(job) if app.tasks[job.kind].is_async else _function():
            yield

    def unless_batched(job: Job) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext() if app.tasks[job.kind]._batching else like_a_request(job)

    app._batch_scope = like_a_request
    app.middlewares.insert(0, unless_batched)
    app._hooks[:] = [_refresh, *app._hooks, _refresh]


def _refresh(*_: object) -> None:
    reset_queries()
    close_old_connections()


def _close_broken() -> None:
    for connection in connections.all(initialized_only=True):
        if connection.connection is not None and connection.errors_occurred:
            if connection.is_usable():
                connection.errors_occurred = False
            else:
                connection.close()


@contextlib.contextmanager
def _function() -> Iterator[None]:
    _refresh()
    try:
        yield
    finally:
        _refresh()


@contextlib.contextmanager
def _coroutine(job: Job) -> Iterator[None]:
    """All coroutines query in one thread, in order. A connection that works stays while another may have a cursor."""
    SyncToAsync.single_thread_executor.submit(_close_broken if _coroutines else _refresh)
    _coroutines.add(job)
    try:
        yield
    finally:
        _coroutines.remove(job)
        SyncToAsync.single_thread_executor.submit(_close_broken if _coroutines else _refresh)


@contextlib.contextmanager
def _caches_of_thread() -> Iterator[None]:
    """Django keeps caches in the context, so each task would connect anew."""
    kept: dict[str, Any] = vars(_thread)
    for alias, cache in kept.items():
        caches[alias] = cache
    try:
        yield
    finally:
        opened = vars(caches)["_connections"]
        kept |= {alias: caches[alias] for alias in caches if hasattr(opened, alias)}
