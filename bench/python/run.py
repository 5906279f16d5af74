"""Compares the Python SDK with Celery, Dramatiq and Taskiq. bench/README.md has the method."""

import argparse
import functools
import importlib.metadata
import json
import platform
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from rig import Rig, resident, rig, wait_for
from systems import SYSTEMS, System

Fresh = Callable[[], AbstractContextManager[Rig]]
Figures = Iterator[tuple[str, float]]
"""A figure for each setting that was tried."""


def drain(row: str, system: System, fresh: Fresh) -> Figures:
    for worker in system.workers[row]:
        with fresh() as r:
            r.fill(worker.handler or row)
            r.work(worker)
            wait_for(lambda: r.completed() >= min(system.backlog // 5, 10_000), "the first tasks")
            yield f"{worker.copies} x {worker.command} {worker.handler}".strip(), _rate(r, system.backlog * 9 // 10)


def _rate(r: Rig, last: int) -> float:
    first, start = r.completed(), time.monotonic()
    wait_for(lambda: r.completed() >= last or time.monotonic() > start + 3, "the other tasks")
    return (r.completed() - first) / (time.monotonic() - start)


def add(processes: int, callers: int, system: System, fresh: Fresh) -> Figures:
    for function in system.adds:
        with fresh() as r:
            yield function, r.calls(system.module, function, processes, callers)[0]


def result(system: System, fresh: Fresh) -> Figures:
    with fresh() as r:
        r.env["BENCH_RESULTS"] = "1"
        r.work(system.idle)
        yield system.idle.command, 1000 * statistics.median(r.calls(system.module, system.call, 1, 1)[1])


def memory(system: System, fresh: Fresh) -> Figures:
    with fresh() as r:
        r.env["BENCH_RESULTS"] = "1"
        pid = r.work(system.idle)
        r.calls(system.module, system.call, 1, 1)
        yield system.idle.command, resident(pid) / 1e6


def import_time(module: str) -> float:
    code = f"import time; t = time.perf_counter(); import {module}; print(time.perf_counter() - t)"
    return 1000 * statistics.median(float(subprocess.check_output([sys.executable, "-c", code])) for _ in range(5))


def imports(system: System, _: Fresh) -> Figures:
    yield system.package, import_time(system.package)


def transports(system: System, fresh: Fresh) -> Figures:
    for library in ("switchyard_sdk", "http.client", "urllib3", "httpx") if system.name == "switchyard" else ():
        with fresh() as r:
            r.env["BENCH_LIBRARY"] = library
            yield f"{library}, imported in {import_time(library):.0f} ms", r.calls("transports", "add", 1, 1)[0]


# The unit, whether more is better, whether Redis' durability matters, and the measurement.
ROWS: dict[str, tuple[str, bool, bool, Callable[[System, Fresh], Figures]]] = {
    "empty": ("tasks/s", True, True, functools.partial(drain, "empty")),
    "sleep": ("tasks/s", True, True, functools.partial(drain, "sleep")),
    "add-64": ("adds/s", True, True, functools.partial(add, 2, 32)),
    "add-separate": ("adds/s", True, True, functools.partial(add, 16, 1)),
    "add-1": ("adds/s", True, True, functools.partial(add, 1, 1)),
    "result": ("ms", False, True, result),
    "memory": ("MB", False, False, memory),
    "import": ("ms", False, False, imports),
    "transports": ("adds/s", True, False, transports),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--switchyard", default=str(Path(__file__).parents[2] / "bin/switchyard"), help="the server")
    parser.add_argument("--rows", nargs="+", choices=list(ROWS), default=list(ROWS))
    parser.add_argument("--systems", nargs="+", choices=[s.name for s in SYSTEMS], default=[s.name for s in SYSTEMS])
    parser.add_argument("--out", type=Path, help="a JSON file for all figures")
    options = parser.parse_args()
    packages = "celery", "dramatiq", "taskiq", "taskiq-redis", "redis", "hiredis", "gevent", "uvloop", "msgspec"
    versions = {name: importlib.metadata.version(name) for name in packages} | {"python": platform.python_version()}
    versions["redis-server"] = subprocess.check_output(["redis-server", "--version"], text=True).split()[2]
    measured: list[dict[str, object]] = []
    for row in options.rows:
        unit, more_is_better, durable, measure = ROWS[row]
        for system in (s for s in SYSTEMS if s.name in options.systems):
            for synced in (True, False) if durable and system.name != "switchyard" else (True,):
                figures = dict(measure(system, functools.partial(rig, system, synced, options.switchyard)))
                if figures:
                    best = (max if more_is_better else min)(figures.values())
                    tried = ", ".join(f"{figure:,.1f}" for figure in figures.values())
                    print(f"{row:13}{system.name:11}{'synced' if synced else 'default':8}{best:10,.1f} {unit:8}{tried}")
                    rounded = {setting: round(figure, 2) for setting, figure in figures.items()}
                    measured.append({"row": row, "system": system.name, "synced": synced, unit: rounded})
                if options.out:
                    options.out.write_text(json.dumps({"versions": versions, "figures": measured}, indent=1) + "\n")


if __name__ == "__main__":
    main()
