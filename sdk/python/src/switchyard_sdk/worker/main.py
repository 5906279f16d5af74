"""Runs supervisors until a signal: one, and a new one whenever the code changes."""

import asyncio
import contextlib
import itertools
import logging
import os
import signal
import time
from collections.abc import Iterator

from .. import _threads
from . import health, terminal
from .logs import configure_logging, keep_loggers_enabled
from .options import WorkerOptions
from .supervisor import Supervisor

log = logging.getLogger("switchyard.worker")

_MAX_WATCHED = 20_000
# A signal to a process group arrives again if a wrapper, such as `uv run`, passes it on.
_ECHO_SECONDS = 2


def run(target: str, options: WorkerOptions) -> int:
    keep_loggers_enabled()
    configure_logging(options)
    return asyncio.run(_Worker(target, options).run())


class _Worker:
    def __init__(self, target: str, options: WorkerOptions) -> None:
        self._target = target
        self._options = options
        self._running: dict[Supervisor, asyncio.Task[bool]] = {}
        self._signalled: dict[int, float] = {}

    async def run(self) -> int:
        if not (address := self._options.health_address):
            return await self._supervise()
        try:
            server = await health.serve(address, lambda: "".join(s.problem() for s in self._running))
        except OSError as error:
            log.error("cannot answer liveness probes at %s: %s", address, error)
            return 1
        log.info("answering liveness probes on port %d", server.sockets[0].getsockname()[1])
        with contextlib.closing(server):
            return await self._supervise()

    async def _supervise(self) -> int:
        async with terminal.lend() if self._options.reload else contextlib.nullcontext("") as path:
            return await self._run_supervisors(path)

    async def _run_supervisors(self, terminal_path: str) -> int:
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._stop, number)
        while True:
            files = await _threads.call(_sources) if self._options.reload else None
            supervisor = Supervisor(self._target, self._options, terminal_path)
            self._running = {s: task for s, task in self._running.items() if not task.done()}
            self._running[supervisor] = asyncio.ensure_future(supervisor.run())
            if files is None:
                await supervisor.stopping.wait()
            else:
                await self._changed(files)
            supervisor.stopping.set()
            if self._signalled or not (self._options.reload or supervisor.outdated):
                return 0 if (await asyncio.gather(*self._running.values()))[-1] else 1

    def _stop(self, number: int) -> None:
        if number in self._signalled and time.monotonic() < self._signalled[number] + _ECHO_SECONDS:
            return
        self._signalled[number] = time.monotonic()
        for supervisor in self._running:
            supervisor.stop()

    async def _changed(self, files: dict[str, int]) -> None:
        while not self._signalled:
            await asyncio.sleep(0.3)
            if changed := (await _threads.call(_sources)).items() ^ files.items():
                log.info("%s has changed; reloading", min(changed)[0])
                return


def _sources() -> dict[str, int]:
    return dict(itertools.islice(_walk(), _MAX_WATCHED))


def _walk() -> Iterator[tuple[str, int]]:
    for directory, below, names in os.walk("."):
        ignored = ("__pycache__", "node_modules", "site-packages")
        below[:] = [] if "pyvenv.cfg" in names else sorted(d for d in below if d[0] != "." and d not in ignored)
        for path in (os.path.join(directory, name) for name in names if name.endswith(".py")):
            try:
                yield path, os.stat(path).st_mtime_ns
            except OSError:  # An editor is replacing it.
                continue
