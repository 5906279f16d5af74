"""Tests against the real server. With pytest, ask for the fixture `yard`; elsewhere, use `with Yard() as yard`."""

import asyncio
import contextlib
import logging
import math
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
from pathlib import Path
from typing import Any, Self

from . import _client, _origin, _rules, _strict, _wire, options
from ._config import Settings
from ._drain import Attempt as Attempt
from ._drain import Drain
from ._relay import Relay
from ._test_server import Server, plain_environment
from .app import App, apps
from .errors import ServerError, SwitchyardError
from .task import Prepared, Task, observers

log = logging.getLogger("switchyard")


def server_program() -> str:
    """Return the path of `switchyard`: that of the package switchyard-sdk-server, or else one on PATH."""
    search = os.pathsep.join([sysconfig.get_path("scripts"), os.environ.get("PATH", "")])
    if program := shutil.which("switchyard", path=search):
        return program
    raise SwitchyardError("tests need the server: install switchyard-sdk-server, or put `switchyard` on PATH")


class Yard:
    """An empty server with its data in memory. While it is open, every App uses it, whatever its own settings.

    Its clock starts at the time that the test has when it first uses the server, even if that time is frozen.
    """

    _server: Server

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()
        self._added: list[Prepared[Any]] = []
        self._own = App()
        self._relay = Relay()
        self._dead: set[str] = set()
        self._advanced = 0.0
        self._followed_at = 0.0
        self._following = threading.RLock()

    def __enter__(self) -> Self:
        _origin.note()
        with self._stack as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            self._server = Server(server_program(), directory)
            stack.callback(self._server.stop)
            stack.callback(setattr, _client, "override", _client.override)
            _client.override = self._settings
            stack.callback(setattr, _client, "before_use", _client.before_use)
            _client.before_use = self._follow_large_move
            stack.callback(_close_apps)
            for observer in self._added.append, self._relay.note:
                observers.append(observer)
                stack.callback(observers.pop)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @property
    def address(self) -> str:
        return self._server.address()

    @property
    def env(self) -> dict[str, str]:
        """The environment for other processes that are to use this server."""
        strict = {"SWITCHYARD_STRICT": "1"} if _strict.by_default() else {}
        return {**plain_environment(), **strict, "SWITCHYARD_ADDRESS": self.address}

    def added[R](self, task: Task[..., R] | None = None) -> list[Prepared[R]]:
        """Return what this process has added, of one task or of all. Each has its `args` and its `handle`."""
        return [prepared for prepared in self._added if task is None or prepared.task.fn is task.fn]

    def put_schedules(self, app: App) -> None:
        """Store the app's schedules, as a worker would, so that `advance` makes them fire."""
        namespace = app.client.transport.settings.namespace
        for schedule in app.schedules:
            stored = schedule.encoded(namespace, app._codecs.encode) if app._codecs else schedule
            stored.put(app.client.transport, app.name)

    def advance(self, by: options.Duration) -> None:
        """Move the server's clock, and wait until it has done what is due."""
        duration = _rules.duration(by)
        self._followed_at = max(self._followed_at, time.time())  # The test may have moved its own clock by as much.
        self._own.client.transport.json("POST", "/v1/clock:advance", {"by": duration})
        self._advanced += _wire.seconds(duration) or 0

    def drain(
        self,
        *only: App,
        skip_delays: bool = True,
        allow_dead: bool = False,
        time_out_waits: bool = False,
        restart_after_steps: bool = False,
        task_logs: bool = False,
        transaction: object = None,
    ) -> list[Attempt]:
        """Run handlers in this thread, one at a time, until no task is left for them.

        `skip_delays` advances the clock over delays, retries, holds and rate limits. A task that dies raises
        AssertionError, unless you set `allow_dead`. Name apps if several declare the same kind. Timeouts and the
        retention of results apply only in strict mode.

        Sleeps between steps are delays too. A task that waits for a signal is left waiting, unless the wait has a
        timeout and you set `time_out_waits`. `restart_after_steps` starts the handler from the top between any two
        steps. `task_logs` keeps logs, as the worker's flag does.

        Tasks that this process has added in a transaction are taken from the outbox, as far as `transaction` sees
        them. Django's need no such argument.
        """
        with contextlib.suppress(RuntimeError):
            asyncio.get_running_loop()
            raise TypeError("in a coroutine, use `await yard.drain_async()`")
        self._follow_clock()
        drain = Drain(self, only, skip_delays, time_out_waits, restart_after_steps, task_logs)
        drain.run_with_outbox(transaction)
        return drain.checked(allow_dead)

    async def drain_async(
        self,
        *only: App,
        skip_delays: bool = True,
        allow_dead: bool = False,
        time_out_waits: bool = False,
        restart_after_steps: bool = False,
        task_logs: bool = False,
        transaction: object = None,
    ) -> list[Attempt]:
        """Like `drain`, for a test that is a coroutine. Coroutines run on its loop, and functions in a thread."""
        self._follow_clock()
        drain = Drain(self, only, skip_delays, time_out_waits, restart_after_steps, task_logs)
        await self._relay.run_async(transaction)
        await drain.run_async()
        while await self._relay.run_async(transaction):
            await drain.run_async()
        return drain.checked(allow_dead)

    def start_worker(self, target: str, *flags: str, **popen: Any) -> subprocess.Popen[bytes]:
        """Start `switchyard-py work` on this server. Its App must leave the address to the environment."""
        env = self.env | {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))} | popen.pop("env", {})
        worker = subprocess.Popen([sys.executable, "-m", "switchyard_sdk", "work", target, *flags], env=env, **popen)
        self._stack.enter_context(worker)
        self._stack.callback(worker.kill)
        return worker

    def _settings(self) -> Settings:
        self._follow_large_move()
        return Settings(address=self.address, namespace="default", request_timeout=60)

    def _follow_large_move(self) -> None:
        """A delay counts from the server's time, so that must not wait for the next drain."""
        if time.time() >= self._followed_at + 1:
            self._follow_clock()

    def _follow_clock(self) -> None:
        """A test may have moved its clock since the server has started."""
        with self._following:
            self._followed_at = math.inf  # Advancing uses a client too.
            try:
                behind = self._server.jumped() - self._advanced
                if behind >= 0.001:
                    self.advance(behind)
            except ServerError as error:
                if error.reason != "INVALID_DURATION":
                    raise
                log.warning("the server's clock cannot follow the test's: %s", error)
            finally:
                self._followed_at = time.time()


def _close_apps() -> None:
    for app in list(apps.values()):
        app.close()
