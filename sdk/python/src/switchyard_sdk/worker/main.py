"""Runs supervisors until a signal: one, and a new one whenever the code changes."""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import signal
from collections.abc import Iterator

from .. import _threads
from .options import WorkerOptions, configure_logging
from .supervisor import Supervisor

log = logging.getLogger("switchyard.worker")

_MAX_WATCHED = 20_000


def run(target: str, options: WorkerOptions) -> int:
    configure_logging(options)
    return asyncio.run(_Worker(target, options).run())


class _Worker:
    def __init__(self, target: str, options: WorkerOptions) -> None:
        self._target, self._options = target, options
        self._running: dict[Supervisor, asyncio.Task[bool]] = {}
        self._signalled = False

    async def run(self) -> int:
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._stop)
        while True:
            files = await _threads.call(_sources) if self._options.reload else None
            supervisor = Supervisor(self._target, self._options)
            self._running = {s: task for s, task in self._running.items() if not task.done()}
            self._running[supervisor] = asyncio.ensure_future(supervisor.run())
            if files is None:
                await supervisor.stopping.wait()
            else:
                await self._changed(files)
            supervisor.stopping.set()
            if self._signalled or not (self._options.reload or supervisor.outdated):
                return 0 if (await asyncio.gather(*self._running.values()))[-1] else 1

    def _stop(self) -> None:
        self._signalled = True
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
