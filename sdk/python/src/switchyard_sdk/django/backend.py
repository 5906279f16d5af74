"""The backend, and the handler that runs Django's tasks."""

from __future__ import annotations

import dataclasses
import inspect
import os
import socket
import threading
import traceback
from collections.abc import Callable
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules

from ..app import App
from ..errors import NotRetryable, ResultUnavailable, ServerError, Snooze
from ..job import current_job
from ..options import Duration, Retry
from ..task import Pool
from ..worker.execute import error_parts
from . import results
from ._api import BaseTaskBackend, TaskResultDoesNotExist, base, normalize_json, signals, task_backends
from .results import Status


@dataclasses.dataclass(frozen=True, kw_only=True)
class Task(base.Task):  # type: ignore[type-arg]  # That of Django 6 is not generic.
    """`@task` takes these options too. None stands for that of the backend."""

    max_attempts: int | None = None
    retry: Retry | None = None
    timeout: Duration | None = None
    key: str | None = None
    on_commit: bool | str | None = None
    pool: Pool | None = None
    at_most_once: bool | None = None


_TASK_DEFAULTS = dict.fromkeys(("retry", "timeout", "key", "on_commit", "pool", "at_most_once")) | {"max_attempts": 1}
_DEFAULTS: dict[str, Any] = {**_TASK_DEFAULTS, "keep": 86400}

_PRIORITY = "django-priority"

# Django makes a backend for each thread, and they share these.
_lock = threading.RLock()
_apps: dict[str, App] = {}
_declared: dict[tuple[str, str], base.Task[..., Any]] = {}


class Backend(BaseTaskBackend):
    """OPTIONS can have the arguments of `App`, defaults for the fields of `Task`, and how long to `keep` results."""

    task_class = Task
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        connection = inspect.signature(App).parameters
        for name in self.options.keys() - connection.keys() - _DEFAULTS.keys():
            known = ", ".join([*connection, *_DEFAULTS])
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {name!r}; there are {known}")
        self._defaults = _DEFAULTS | {name: self.options[name] for name in self.options.keys() & _DEFAULTS.keys()}
        with _lock:
            if alias not in _apps:
                _apps[alias] = App(**{name: value for name, value in self.options.items() if name in connection})
        self.app = _apps[alias]

    def validate_task(self, task: base.Task[..., Any]) -> None:
        """Django calls this for each task that is declared. A worker runs only those, whatever a payload names."""
        super().validate_task(task)
        with _lock:
            if (self.alias, task.module_path) not in _declared:
                self.app.task(kind=task.module_path, queue=task.queue_name, **self._options(task))(_handler(task))
                _declared[self.alias, task.module_path] = task

    def enqueue(self, task: base.Task[..., Any], args: Any, kwargs: Any) -> base.TaskResult[Any]:
        self.validate_task(task)
        inspect.signature(task.func).bind(*[None] * task.takes_context, *args, **kwargs)
        options, keep, start = self._options(task), self._defaults["keep"], task.run_after
        del options["pool"], options["at_most_once"]
        ours = self.app.tasks[task.module_path].using(
            queue=task.queue_name,
            priority=results.band(task.priority),
            run_at=timezone.make_aware(start) if start and timezone.is_naive(start) else start,
            headers={_PRIORITY: str(task.priority)} if task.priority else None,
            keep_completed=keep,
            keep_result=keep or None,
            **options,
        )
        handle = ours.add(normalize_json(args), normalize_json(kwargs))
        result = results.new(task, task.queue_name, handle.id, args, kwargs)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> base.TaskResult[Any]:
        id, _, label = str(result_id).partition(".")
        names = self.queues or ((q.name for q in self.app.queues.list()) if label.startswith("~") else [label])
        queue = next((name for name in names if results.queue_label(name) == label), "")
        if not id.replace("-", "").isalnum() or not queue.strip("."):
            raise TaskResultDoesNotExist(result_id)
        try:
            info = self.app.handle(queue, id).info()
        except ServerError as error:
            if error.reason in ("TASK_NOT_FOUND", "QUEUE_NOT_FOUND", "INVALID_TASK_ID", "INVALID_QUEUE_NAME"):
                raise TaskResultDoesNotExist(result_id) from None
            raise
        if info.result_state == "RESULT_STATE_WITHHELD":
            raise ResultUnavailable("reading results needs the right `payloads`")
        if (self.alias, info.kind) not in _declared:
            autodiscover_modules("tasks")
        task = _declared.get((self.alias, info.kind))
        if task is None or info.result_state == "RESULT_STATE_EXPIRED":  # A task that is not kept has no kind.
            raise TaskResultDoesNotExist(result_id)
        return results.stored(task.using(queue_name=queue, priority=int(info.headers.get(_PRIORITY, 0))), info)

    def _options(self, task: base.Task[..., Any]) -> dict[str, Any]:
        own = {name: getattr(task, name, None) for name in _TASK_DEFAULTS}
        return {name: self._defaults[name] if value is None else value for name, value in own.items()}


def get_app(alias: str = "default") -> App:
    """Return the App of a backend. `manage.py switchyard_work` also runs the tasks that you declare on it."""
    backend = task_backends[alias]
    if not isinstance(backend, Backend):
        raise ImproperlyConfigured(f'TASKS[{alias!r}]["BACKEND"] is not "switchyard_sdk.django.Backend"')
    return backend.app


def _handler(task: base.Task[..., Any]) -> Callable[..., Any]:
    def run(args: list[Any], kwargs: dict[str, Any]) -> Any:
        job, now = current_job(), timezone.now()
        result = results.new(task, job.queue, job.id, args, kwargs)
        workers = [""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getppid()}"]
        results.update(result, status=Status.RUNNING, enqueued_at=results.local(job.added_at), worker_ids=workers)
        results.update(result, started_at=now, last_attempted_at=now)
        signals.task_started.send(Backend, task_result=result)
        try:
            value = _call(task, result)
        except Snooze:
            raise
        except BaseException as error:
            result.errors.append(results.error(error_parts(error).type, traceback.format_exc()))
            results.update(result, status=Status.FAILED, finished_at=timezone.now())
            signals.task_finished.send_robust(Backend, task_result=result)
            raise
        results.update(result, status=Status.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)
        signals.task_finished.send_robust(Backend, task_result=result)
        return value

    return run


def _call(task: base.Task[..., Any], result: base.TaskResult[Any]) -> Any:
    context = [base.TaskContext(task_result=result)] if task.takes_context else []
    try:
        inspect.signature(task.func).bind(*context, *result.args, **result.kwargs)
    except TypeError as error:
        raise NotRetryable(f"{task.module_path}: {error}", type="InvalidPayload") from None
    value = task.call(*context, *result.args, **result.kwargs)
    try:
        return normalize_json(value)
    except (TypeError, ValueError) as error:
        raise NotRetryable(f"the result of {task.module_path}: {error}", type="InvalidResult") from None
