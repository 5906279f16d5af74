"""The backend, and the ways from its tasks to those of the SDK."""

from __future__ import annotations

import dataclasses
import json
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules

from .. import _dropped_fields, _outbox, _strict, _threads, _wire
from .._database import _commit
from .._encoded import _views
from .._json import _annotations
from ..app import App
from ..errors import InvalidArguments, ResultUnavailable, ServerError
from ..handle import Handle
from ..job import Job
from ..options import Duration, Retry
from ..outcome import AttemptOutcome
from ..task import Pool, Prepared
from ..task import Task as SDKTask
from . import batching, other_backends, results, unrelayed
from ._api import BaseTaskBackend, TaskResultDoesNotExist, base, signals, task_backends
from .adapter import Adapter
from .handler import finish, handler, item_payload


@dataclasses.dataclass(frozen=True, kw_only=True)
class Task(base.Task):  # type: ignore[type-arg]  # It is generic only for type checkers.
    """`@task` takes these options too. None stands for that of the backend."""

    max_attempts: int | None = None
    retry: Retry | None = None
    timeout: Duration | None = None
    key: str | None = None
    on_commit: bool | str | None = None
    transaction: bool | str | None = None
    pool: Pool | None = None
    at_most_once: bool | None = None
    on_failure: base.Task[..., Any] | None = None
    on_cancel: bool | None = None
    children_inherit: bool | None = None
    cost: Mapping[str, float] | None = dataclasses.field(default=None, hash=False)
    dropped_fields: _dropped_fields.Policy | None = None

    @property
    def fn(self) -> Callable[..., Any]:
        """What a worker calls. `Yard.added` knows a task by it."""
        return sdk_task(self).fn


_TASK_DEFAULTS = dict.fromkeys(("retry", "timeout", "key", "on_commit", "transaction", "pool", "at_most_once"))
_TASK_DEFAULTS["max_attempts"] = 1
_DEFAULTS: dict[str, Any] = {**_TASK_DEFAULTS, "keep": 86400, "limits": {}}

_PRIORITY = "django-priority"

# Django keeps a thread's connections open for CONN_MAX_AGE, even after the thread has ended.
_threads.cleanups.add(connections.close_all)

# Django makes a backend for each thread, and they share these.
_lock = threading.RLock()
_apps: dict[str, App] = {}
# For each kind, the alias of the backend on which it was declared first.
_origins: dict[str, str] = {}
_declared: dict[tuple[str, str], base.Task[..., Any]] = {}


class Backend(BaseTaskBackend):
    """OPTIONS can have the arguments of `App`, defaults for the fields of `Task`, and how long to `keep` results.

    `limits` has the arguments of `App.limits.declare` by name.
    """

    task_class = Task
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        connection = _annotations.signature(App).parameters
        for name in self.options.keys() - connection.keys() - _DEFAULTS.keys():
            known = ", ".join([*connection, *_DEFAULTS])
            raise ImproperlyConfigured(f"TASKS[{alias!r}] has the unknown option {name!r}; there are {known}")
        self._defaults = _DEFAULTS | {name: self.options[name] for name in self.options.keys() & _DEFAULTS.keys()}
        with _lock:
            if alias not in _apps:
                _apps[alias] = App(**{name: value for name, value in self.options.items() if name in connection})
                _apps[alias].add_middleware(self._check_queue)
                _apps[alias].on_outcome(self._finish)
        self.app = _apps[alias]
        for name, settings in self._defaults["limits"].items():
            self.app.limits.declare(name, **settings)

    def validate_task(self, task: base.Task[..., Any]) -> None:
        """Django calls this for each task that is declared. A worker runs only those, whatever a payload names."""
        super().validate_task(task)
        with _lock:
            origin = _origins.setdefault(task.module_path, self.alias)
            if origin != self.alias:
                self._check_moved_queue(task, origin)
            if (self.alias, task.module_path) not in _declared:
                self._declare(task)

    def enqueue[**P, R](self, task: base.Task[P, R], args: Any, kwargs: Any) -> base.TaskResult[P, R]:
        """Adds a task to its queue, and sends Django's `task_enqueued` signal."""
        handle = self._adapt(task).add(*args, **kwargs)
        result = results.new(task, task.queue_name, handle.id, args, kwargs)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> base.TaskResult[..., Any]:
        """Returns a task's status and result, or raises `TaskResultDoesNotExist`."""
        id, _, label = str(result_id).partition(".")
        names = self.queues or ((q.name for q in self.app.queues.list()) if label.startswith("~") else [label])
        queue = next((name for name in names if results.queue_label(name) == label), "")
        if not id.replace("-", "").isalnum() or not queue.strip("."):
            raise TaskResultDoesNotExist(result_id)
        info = self._info(queue, id)
        if info is None and _outbox.is_marked(id):
            autodiscover_modules("tasks")
            aliases = {t.transaction for t in self.app.tasks.copy().values() if isinstance(t.transaction, str)}
            # A relay may move it between the first two looks.
            row = unrelayed.find(aliases, queue, id)
            info = _views.task(self.app._codecs, row) if row else self._info(queue, id)
        if info is None or info.state == "cancelled":  # Django has no status for that.
            raise TaskResultDoesNotExist(result_id)
        if info.result_state == "RESULT_STATE_WITHHELD":
            raise ResultUnavailable("reading results needs the right `payloads`")
        if (self.alias, info.kind) not in _declared:
            autodiscover_modules("tasks")
        declared = _declared.get((self.alias, info.kind))
        task = declared or next(iter(self._foreign_tasks().get(info.kind, ())), None)
        if task is None or info.result_state == "RESULT_STATE_EXPIRED":  # A task that is not kept has no kind.
            raise TaskResultDoesNotExist(result_id)
        priority = int(info.headers.get(_PRIORITY, 0))
        return results.stored(
            other_backends.replaced(task, backend=self.alias, queue_name=queue, priority=priority), info
        )

    def _declare(self, task: base.Task[..., Any]) -> None:
        options = self._options(task)
        batch = batching.find(task.func)
        if batch:
            if options["at_most_once"] or getattr(task, "pool", None):
                raise InvalidArguments(f"{task.module_path}: a batch handler cannot have `at_most_once` or `pool`")
            options["pool"] = None
        policy = getattr(task, "dropped_fields", None)
        declare = self.app.task(kind=task.module_path, queue=task.queue_name, dropped_fields=policy, **options)
        declared = declare(handler(Backend, task))
        if batch:
            declared._batching = dataclasses.replace(batch, payload_of=item_payload(Backend, task))
        declared._adapter = Adapter(declared, task)
        _declared[self.alias, task.module_path] = task

    def _foreign_tasks(self) -> dict[str, list[base.Task[..., Any]]]:
        """Return the declarations of each kind that only other backends have."""
        found: dict[str, list[base.Task[..., Any]]] = {}
        for task in (*_declared.copy().values(), *other_backends.imported_tasks()):
            if task.module_path not in self.app.tasks:
                found.setdefault(task.module_path, []).append(task)
        return found

    def _adopt_foreign_tasks(self) -> None:
        """Let a worker run what `using(backend=...)` sends to its queues, without taking other workers' tasks."""
        queues = self._worked_queues()
        for kind, tasks in sorted(self._foreign_tasks().items()):
            queue = min(queues, default=tasks[0].queue_name)  # Its own queue would be polled too.
            try:
                self._declare(other_backends.replaced(tasks[0], backend=self.alias, queue_name=queue))
            except InvalidArguments:
                continue  # Its options conflict with this backend's, so `using` refuses it too.
            self.app._adopted[kind] = sorted({name for task in tasks for name in self._queues_of(task.backend)})

    def _queues_of(self, alias: str) -> set[str]:
        """Return the queues of this backend that the workers of another backend may poll too.

        Different addresses can lead to one cluster, so only a different namespace rules that out.
        """
        other = task_backends[alias]
        if not isinstance(other, Backend):
            return set()
        shared = self.app.settings.completed().namespace == other.app.settings.completed().namespace
        return other._worked_queues() if shared else set()

    def _check_moved_queue(self, task: base.Task[..., Any], origin: str) -> None:
        """Workers do not learn of a queue or a backend that is only named in a producer's call of `using`."""
        subject = f"{task.module_path} goes to the queue {task.queue_name!r}"
        elsewhere = _apps[origin].settings.completed().address != self.app.settings.completed().address
        if task.queue_name not in self._worked_queues():
            _strict.warn(f"{subject}, which the workers of TASKS[{self.alias!r}] may not poll; add it to QUEUES")
        elif elsewhere and origin in task_backends.settings and task.queue_name in self._queues_of(origin):
            _strict.warn(
                f"{subject}, where the workers of TASKS[{self.alias!r}] leave it to those of TASKS[{origin!r}] "
                "unless `using` is called on import; give the backends different queues or namespaces"
            )

    def _info(self, queue: str, id: str) -> _wire.TaskInfo | None:
        try:
            return self.app.handle(queue, id).info()
        except ServerError as error:
            if error.reason in ("TASK_NOT_FOUND", "QUEUE_NOT_FOUND", "INVALID_TASK_ID", "INVALID_QUEUE_NAME"):
                return None
            raise

    def _adapt(self, task: base.Task[..., Any]) -> SDKTask[..., Any]:
        self.validate_task(task)
        options = self._options(task)
        keep = self._defaults["keep"]
        start = task.run_after
        del options["pool"], options["at_most_once"]
        if on_failure := getattr(task, "on_failure", None):
            options["on_failure"] = sdk_task(on_failure) if isinstance(on_failure, base.Task) else on_failure
        return Adapter(self.app.tasks[task.module_path], task).using(
            queue=task.queue_name,
            priority=results.band(task.priority),
            run_at=timezone.make_aware(start) if start and timezone.is_naive(start) else start,
            headers={_PRIORITY: str(task.priority)} if task.priority else None,
            on_cancel=getattr(task, "on_cancel", None),
            children_inherit=getattr(task, "children_inherit", None),
            cost=getattr(task, "cost", None),
            keep_completed=keep,
            keep_result=keep or None,
            **options,
        )

    def _worked_queues(self) -> set[str]:
        """Return the queues that a worker polls by default."""
        tasks = self.app.tasks.copy()
        scheduled = (s.queue for s in self.app.schedules if json.loads(s.spec)["task"]["kind"] in tasks)
        return {*self.queues, *(task.queue for task in tasks.values()), *scheduled}

    def _check_queue(self, prepared: Prepared[Any]) -> Iterator[None]:
        task = prepared.task
        failure = task.fields.get("on_failure", {})
        for kind, queue in (task.kind, task.queue), (failure.get("kind"), failure.get("queue")):
            declared = None if kind in self.app._adopted else self.app.tasks.get(kind)
            if declared and queue not in (declared.queue, *self.queues) and queue not in self._worked_queues():
                problem = f"{kind} goes to the queue {queue!r}, which workers do not poll by default; add it to QUEUES"
                if self.app.strict:
                    raise InvalidArguments(problem)
                _strict.advise(problem)
        yield

    def _finish(self, job: Job, outcome: AttemptOutcome) -> None:
        if task := _declared.get((self.alias, job.kind)):
            finish(Backend, task, job, outcome)

    def _options(self, task: base.Task[..., Any]) -> dict[str, Any]:
        own = {name: getattr(task, name, None) for name in _TASK_DEFAULTS}
        if own["transaction"] is None and _commit.overrules(own["on_commit"], self._defaults["transaction"]):
            own["transaction"] = False
        return {name: self._defaults[name] if value is None else value for name, value in own.items()}


def backend_of(alias: str) -> Backend:
    """Test settings often have another backend, and modules that declare tasks must still load."""
    backend = task_backends[alias]
    return backend if isinstance(backend, Backend) else Backend(alias, {"QUEUES": backend.queues})


def get_app(alias: str = "default") -> App:
    """Return the App of a backend. `manage.py switchyard_work` also runs the tasks that you declare on it."""
    return backend_of(alias).app


def sdk_task[**P, R](task: base.Task[P, R]) -> SDKTask[P, R]:
    """Return a task of Django's as one of the SDK, to schedule, batch or chain it, or to give it any option."""
    if not isinstance(task, base.Task):
        raise InvalidArguments(f"expected a function with Django's @task, not {task!r}")
    return cast("SDKTask[P, R]", backend_of(task.backend)._adapt(task))


def handle_of[R](result: base.TaskResult[..., R]) -> Handle[R]:
    """Return the handle of an enqueued task: for `after`, its progress, waiting or cancelling."""
    if not isinstance(result, base.TaskResult) or not isinstance(task_backends[result.backend], Backend):
        raise InvalidArguments("expected the TaskResult of a task that was enqueued on Switchyard")
    # The result does not tell with which key the task was added.
    return sdk_task(result.task).using(key=None).handle(result.id.partition(".")[0])
