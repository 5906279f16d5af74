"""The asyncio tasks of a handler, and what each of them waits for."""

import inspect
import weakref
from collections.abc import Iterator
from types import FrameType
from typing import Any, Literal
lazy import asyncio

from .._running import current, inside
from ..job import Job
from . import _timers

type Task = asyncio.Task[Any]
State = Literal["joining", "locked", "busy"]
"""A task waits for other tasks, for a lock, event or queue, or for anything else."""


class Tasks:
    def __init__(self, root: Task | None) -> None:
        self.root = weakref.ref(root) if root else lambda: None
        self.creators: dict[Task, Task | None] = {}
        """The other tasks that have not ended, each with the one that has created it."""
        self.timers = _timers.Timers()

    def all(self) -> list[Task]:
        return [task for task in (self.root(), *self.creators) if task and not task.done()]

    def add(self, task: Task, creator: Task | None) -> None:
        if task not in self.creators and task is not self.root():
            self.creators[task] = creator
            task.add_done_callback(self.creators.pop)

    def created_by(self, *creators: Task) -> list[Task]:
        """Those whose creator is unknown count too."""
        return [task for task, creator in self.creators.copy().items() if creator is None or creator in creators]

    def lineage(self, task: Task | None) -> Iterator[Task]:
        while task:
            yield task
            root = self.root()
            task = None if task is root else self.creators.get(task) or root


class _Factory:
    """Notes each task of a handler with its creator, which asyncio does not record."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner

    def __call__(self, loop: asyncio.AbstractEventLoop, coro: Any, **options: Any) -> Task:
        task: Task = self._inner(loop, coro, **options) if self._inner else asyncio.Task(coro, loop=loop, **options)
        job = current.get(None)
        context = options.get("context")
        if job and job._tasks and not inside.get() and (context is None or context.get(current) is job):
            job._tasks.add(task, asyncio.current_task(loop))
        return task


def watch(job: Job) -> None:
    """Note the tasks that the running coroutine, which is the job's handler, creates from now on."""
    job._tasks = Tasks(asyncio.current_task())
    _install(asyncio.get_running_loop())


def adopt(tasks: Tasks, loop: asyncio.AbstractEventLoop) -> None:
    """Note the tasks of a loop that a handler has started for itself."""
    if _install(loop):
        for task in asyncio.all_tasks(loop):
            tasks.add(task, None)
        _timers.adopt(loop, {awaited(task): task for task in tasks.all()})


def _install(loop: asyncio.AbstractEventLoop) -> bool:
    factory = loop.get_task_factory()
    if isinstance(factory, _Factory):
        return False
    loop.set_task_factory(_Factory(factory))
    _timers.install(loop)
    return True


def awaited(task: Task) -> Any:
    return getattr(task, "_fut_waiter", None)


def frames(task: Task) -> list[FrameType]:
    found = []
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        found.append(frame)
        coroutine = coroutine.cr_await
    return found


def state(task: Task) -> State:
    future = awaited(task)
    stack = frames(task)
    if future is None or future.done() or not stack:
        return "busy"
    if isinstance(future, asyncio.Task) or hasattr(future, "_children") or _shielded(future):
        return "joining"
    modules = [frame.f_globals.get("__name__", "") for frame in stack]
    function = stack[-1].f_code.co_name
    if modules[-1].startswith(("asyncio.", "anyio.")) and function in ("_wait", "wait_for", "__aexit__", "_aexit"):
        return "joining"
    # The sockets of anyio, and so of httpx, wait for events.
    if modules[-1] in ("asyncio.locks", "asyncio.queues") and "anyio._backends._asyncio" not in modules:
        return "locked"
    return "busy"


def joined(task: Task) -> list[Task]:
    """Return the tasks that a task awaits, directly or through gather, shield, wait and wait_for."""
    futures = [awaited(task)]
    for frame in frames(task)[-1:]:
        if frame.f_globals.get("__name__") == "asyncio.tasks":
            futures += [frame.f_locals.get("fut"), *frame.f_locals.get("fs", ())]
    tasks = []
    while futures:
        future = futures.pop()
        if isinstance(future, asyncio.Task):
            tasks.append(future)
        else:
            futures += getattr(future, "_children", None) or _shielded(future)
    return tasks


def sole_gather(task: Task | None) -> object:
    """Identify the asyncio.gather that alone awaits a task, if the task is nothing but a call of `run_async`."""
    if not task or getattr(task.get_coro(), "__qualname__", "") != "Functions.run_async":
        return None
    match getattr(task, "_callbacks", None):
        case [(own, _), (fn, _)] if getattr(own, "__qualname__", "") == "dict.pop":  # That of `Tasks.add`.
            return fn if getattr(fn, "__qualname__", "") == "gather.<locals>._done_callback" else None
    return None


def _shielded(future: Any) -> list[Any]:
    """Return the future that this one shields, if any."""
    callbacks = getattr(future, "_callbacks", None) or ()
    own = (fn for fn, _ in callbacks if getattr(fn, "__qualname__", "") == "shield.<locals>._outer_done_callback")
    return [inspect.getclosurevars(fn).nonlocals.get("inner") for fn in own]
