"""Tests against the real server. With pytest, ask for the fixture `yard`; elsewhere, use `with Yard() as yard`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self, TypeVar

from . import _client, _wire, options
from ._config import Settings
from .app import App, apps
from .errors import CancelReason, ServerError, SwitchyardError
from .job import Job
from .task import Prepared, Task, observers
from .worker import reports
from .worker.demand import lanes_of
from .worker.execute import execute, execute_async
from .worker.messages import Kind, Outcome, Verdict

R = TypeVar("R")

_START_SECONDS = 60
_MAX_ATTEMPTS = 10_000
_MAX_RUNS_OF_ONE = 100
_KEEP = 365 * 86400


def server_program() -> str:
    """Return the path of `switchyard`: that of the package switchyard-sdk-server, or else one on PATH."""
    search = os.pathsep.join([sysconfig.get_path("scripts"), os.environ.get("PATH", "")])
    if program := shutil.which("switchyard", path=search):
        return program
    raise SwitchyardError("tests need the server: install switchyard-sdk-server, or put `switchyard` on PATH")


@dataclass
class Attempt:
    """One run of a handler by `Yard.drain`."""

    job: Job
    verdict: Verdict = "stopped"
    """completed, failed, dead, or released for a Snooze."""
    error: _wire.ErrorParts | None = None
    delay: float | None = None
    """That of a RetryAfter or Snooze."""
    progress: list[_wire.Progress] = field(default_factory=list)


class _Host:
    def __init__(self) -> None:
        self.reported: list[_wire.Progress] = []

    def stop_reason(self, job: Job) -> CancelReason | None:
        return None

    def progress(self, job: Job, progress: _wire.Progress) -> None:
        self.reported.append(progress)


class Yard:
    """An empty server with its data in memory. While it is open, every App uses it, whatever its own settings."""

    address: str

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()
        self._added: list[Prepared[Any]] = []
        self._own = App()

    def __enter__(self) -> Self:
        with self._stack as stack:
            self.address = self._start(Path(stack.enter_context(tempfile.TemporaryDirectory())))
            stack.callback(setattr, _client, "override", _client.override)
            _client.override = Settings(address=self.address, namespace="default", request_timeout=60)
            stack.callback(_close_apps)
            observers.append(self._added.append)
            stack.callback(observers.pop)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def env(self) -> dict[str, str]:
        """The environment for other processes that are to use this server."""
        return {**_plain_environment(), "SWITCHYARD_ADDRESS": self.address}

    def added(self, task: Task[..., R] | None = None) -> list[Prepared[R]]:
        """Return what this process has added, of one task or of all. Each has its `args` and its `handle`."""
        return [prepared for prepared in self._added if task is None or prepared.task.fn is task.fn]

    def put_schedules(self, app: App) -> None:
        """Store the app's schedules, as a worker would, so that `advance` makes them fire."""
        for schedule in app.schedules:
            schedule.put(app.client.transport, app.name)

    def advance(self, by: options.Duration) -> None:
        """Move the server's clock, and wait until it has done what is due."""
        self._own.client.transport.json("POST", "/v1/clock:advance", {"by": options.duration(by)})

    def drain(self, *only: App, skip_delays: bool = True, allow_dead: bool = False) -> list[Attempt]:
        """Run handlers in this thread, one at a time, until no task is left for them. Time limits do not apply.

        `skip_delays` advances the clock to each delayed task and retry. A task that dies raises AssertionError,
        unless you set `allow_dead`. Name apps if several declare the same kind.
        """
        with contextlib.suppress(RuntimeError):
            asyncio.get_running_loop()
            raise TypeError("in a coroutine, use `await yard.drain_async()`")
        attempts: list[Attempt] = []
        with contextlib.ExitStack() as stack:
            runner, has_loop, loop_stack = asyncio.Runner(), False, contextlib.AsyncExitStack()
            for task, attempt in self._work(only, skip_delays, attempts):
                if task.is_async and not has_loop:
                    has_loop = True
                    stack.enter_context(runner)
                    stack.callback(lambda: runner.run(loop_stack.aclose()))
                for resource in task.app.resources:
                    if not resource.is_open and not resource.is_async:
                        resource.open(stack)
                    elif not resource.is_open and task.is_async:
                        runner.run(resource.open_async(loop_stack))
                context, limit = contextvars.copy_context(), _wire.Limits().result_bytes
                if task.is_async:
                    self._report(attempt, runner.run(execute_async(task, attempt.job, limit), context=context))
                else:
                    self._report(attempt, context.run(execute, task, attempt.job, limit))
        return _checked(attempts, allow_dead)

    async def drain_async(self, *only: App, skip_delays: bool = True, allow_dead: bool = False) -> list[Attempt]:
        """Like `drain`, for a test that is a coroutine. Coroutines run on its loop, and functions in a thread."""
        attempts: list[Attempt] = []
        async with contextlib.AsyncExitStack() as stack:
            for task, attempt in self._work(only, skip_delays, attempts):
                for resource in task.app.resources:
                    if not resource.is_open and resource.is_async:
                        await resource.open_async(stack)
                    elif not resource.is_open:
                        resource.open(stack.enter_context(contextlib.ExitStack()))
                call = task, attempt.job, _wire.Limits().result_bytes
                work = execute_async(*call) if task.is_async else asyncio.to_thread(execute, *call)
                self._report(attempt, await asyncio.create_task(work))
        return _checked(attempts, allow_dead)

    def start_worker(self, target: str, *flags: str, **popen: Any) -> subprocess.Popen[bytes]:
        """Start `switchyard-py work` on this server. Its App must leave the address to the environment."""
        env = self.env | {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))} | popen.pop("env", {})
        worker = subprocess.Popen([sys.executable, "-m", "switchyard_sdk", "work", target, *flags], env=env, **popen)
        self._stack.enter_context(worker)
        self._stack.callback(worker.kill)
        return worker

    def _start(self, directory: Path) -> str:
        file, log = directory / "address", directory / "log"
        flags = "--test-clock", "--exit-with-parent", "--listen", "127.0.0.1:0", "--address-file", str(file)
        with log.open("wb") as output:
            server = subprocess.Popen(
                [server_program(), "dev", *flags], stdout=output, stderr=output, env=_plain_environment()
            )
        self._stack.enter_context(server)
        self._stack.callback(server.kill)
        deadline = time.monotonic() + _START_SECONDS
        while not file.exists():
            if server.poll() is not None or time.monotonic() > deadline:
                raise SwitchyardError(f"{server_program()} has not started:\n{log.read_text()}")
            time.sleep(0.002)
        return file.read_text().strip()

    def _work(
        self, only: tuple[App, ...], skip_delays: bool, attempts: list[Attempt]
    ) -> Iterator[tuple[Task[..., Any], Attempt]]:
        settled, runs = False, Counter[str]()
        while len(attempts) < _MAX_ATTEMPTS:
            # An app that has added a task comes before others with the same kind, and a newer one before an older.
            ranked = only or (*apps.values(), *dict.fromkeys(prepared.task.app for prepared in self._added))
            tasks = {kind: task for app in ranked for kind, task in app.tasks.items()}
            before = len(attempts)
            for queue, leased in self._poll(tasks):
                runs[leased.id] += 1
                if runs[leased.id] > _MAX_RUNS_OF_ONE:
                    raise AssertionError(f"{leased.kind} has run {_MAX_RUNS_OF_ONE} times; try skip_delays=False")
                task, host = tasks[leased.kind], _Host()
                attempts.append(Attempt(Job(task.app, host, queue, leased), progress=host.reported))
                yield task, attempts[-1]
            if len(attempts) > before:
                settled = False
            elif not settled:
                self.advance(0)  # Dependents are released in the background.
                settled = True
            elif skip_delays and (wait := self._next_delay(tasks)) is not None:
                self.advance(wait)
            else:
                return
        raise AssertionError(f"tasks are still left after {_MAX_ATTEMPTS} attempts; the last was {attempts[-1]}")

    def _poll(self, tasks: dict[str, Task[..., Any]]) -> Iterator[tuple[str, _wire.Leased]]:
        """Yield a task of each queue that has one."""
        transport = self._own.client.transport
        queues = {}
        for info in self._own.queues.list():
            # Skipping a delay must not expire what the test is about to look at.
            config, queues[info.name] = info.details["queue"].get("config", {}), 1.0
            if "keepResult" not in config and "keepCompleted" not in config:
                self._own.queues.update(info.name, keep_result=_KEEP, keep_completed=_KEEP)
        # One pool stands for all, since every handler runs here.
        for lane in lanes_of("thread", [Kind(kind, "", "thread", None) for kind in tasks], queues):
            poll = {"identity": "drain", "wait": "0s", "leaseTime": "3600s", "kinds": lane.kinds, "onlyKinds": True}
            polled: _wire.Polled = transport.json("POST", transport.path(lane.queue, "/tasks:poll"), poll, _wire.Polled)
            yield from ((lane.queue, leased) for leased in polled.tasks)

    def _next_delay(self, tasks: dict[str, Task[..., Any]]) -> float | None:
        queues = self._own.queues
        waiting = (task for q in queues.list() for task in queues.tasks(q.name, states=["delayed", "retrying"]))
        due = [task.run_at for task in waiting if task.run_at and task.kind in tasks]
        info: dict[str, Any] = self._own.client.transport.json("GET", "/v1/server")
        now = datetime.fromisoformat(info["now"]).astimezone(UTC)
        return max((min(due) - now).total_seconds(), 0) + 0.001 if due else None

    def _report(self, attempt: Attempt, outcome: Outcome) -> None:
        job, transport = attempt.job, self._own.client.transport
        last = outcome.verdict == "failed" and job.attempt == job.max_attempts
        attempt.verdict, attempt.error, attempt.delay = (
            "dead" if last else outcome.verdict,
            outcome.error,
            outcome.delay,
        )
        if outcome.verdict == "stopped":
            outcome = Outcome(0, "released")
        path = transport.path(job.queue, "/tasks:" + reports.action_of(outcome))
        [answer] = transport.batch(path, [(job._task, outcome)], reports.body)
        if isinstance(answer, ServerError) and answer.reason != "TASK_CANCELLED":
            raise answer


def _checked(attempts: list[Attempt], allow_dead: bool) -> list[Attempt]:
    for attempt in attempts:
        if attempt.verdict == "dead" and attempt.error and not allow_dead:
            raise AssertionError(f"{attempt.job} is dead; pass allow_dead=True if it should be\n{attempt.error.stack}")
    return attempts


def _close_apps() -> None:
    for app in list(apps.values()):
        app.close()


def _plain_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(("SWITCHYARD_", "PYTEST_"))}
