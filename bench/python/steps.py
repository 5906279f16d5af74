"""Measures durable steps, and compares them with those of DBOS and Temporal. bench/README.md has the method."""

import argparse
import importlib.metadata
import json
import platform
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any

from rig import resident, wait_for
from steps_rig import TEMPORAL, Rig, fresh, postgres

from switchyard_sdk import App, Handle

Figures = Iterator[tuple[str, float]]

PROCESSES, CALLERS = 2, 32
WARM_STEPS = 640
STYLES = {
    "switchyard": ("threads", "coroutines"),
    "dbos": ("threads", "coroutines"),
    "temporal": ("activities", "local-activities"),
}


def alternate(count: int) -> list[tuple[float, float]]:
    raise NotImplementedError("steps_switchyard.py runs it")


def arrive(signalled: bool) -> float:
    raise NotImplementedError("steps_switchyard.py runs it")


def rate(options: argparse.Namespace) -> Figures:
    for system in options.systems:
        for style in STYLES[system]:
            with fresh(system, options.switchyard) as rig:
                yield f"{system}, {style}: steps/s", _rate(rig, system, style, options.seconds)


def _rate(rig: Rig, system: str, style: str, seconds: float) -> float:
    rig.env["BENCH_CALLERS"] = str(CALLERS)
    if system == "switchyard":
        rig.work(f"--processes={PROCESSES}", f"--threads={CALLERS}")
    for _ in range(PROCESSES):
        rig.python(f"steps_{system}.py", style)
        wait_for(rig.counts, "the first step")  # DBOS has created its tables by then.
    wait_for(lambda: len(rig.counts()) == PROCESSES, "all workers")
    latest = time.monotonic() + seconds
    wait_for(lambda: sum(rig.counts()) > WARM_STEPS or time.monotonic() > latest, "warm workers")
    time.sleep(seconds / 3)
    first, start = sum(rig.counts()), time.monotonic()
    time.sleep(seconds)
    return (sum(rig.counts()) - first) / (time.monotonic() - start)


def step(options: argparse.Namespace) -> Figures:
    with fresh("switchyard", options.switchyard) as rig:
        rig.work()
        task = App(address=rig.address).remote(max_attempts=1)(alternate)
        task.add(200).result(60)
        runs = [task.add(1000).result(120) for _ in range(options.rounds)]
    adds, steps = ([pair[i] for run in runs for pair in run] for i in (0, 1))
    yield from _compare("lone add", adds, "step", steps)
    first, last = ([pair[1] for run in runs for pair in run[part]] for part in (slice(20), slice(980, None)))
    yield from _compare("steps 1-20", first, "steps 981-1000", last)


def signal(options: argparse.Namespace) -> Figures:
    with fresh("switchyard", options.switchyard) as rig:
        rig.work()
        task = App(address=rig.address).remote(max_attempts=1)(arrive)
        adds, signals = [], []
        for _ in range(10 + 30 * options.rounds):
            waiting = _suspended(task.add(True))
            start = _after_a_pause()
            adds.append(task.add(False).result(60) - start)
            start = _after_a_pause()
            waiting.signal("go", True)
            signals.append(waiting.result(60) - start)
    yield from _compare("add to handler", adds[10:], "signal to handler", signals[10:])


def _suspended(handle: Handle[float]) -> Handle[float]:
    wait_for(lambda: handle.info().state == "held", "the suspension")
    return handle


def _after_a_pause() -> float:
    time.sleep(0.01)  # The worker is idle again, and polls.
    return time.monotonic()


def _compare(base: str, base_times: list[float], other: str, other_times: list[float]) -> Figures:
    yield f"{base}: ms", 1000 * median(base_times)
    yield f"{other}: ms", 1000 * median(other_times)
    yield f"{other} / {base}", median(other_times) / median(base_times)


def memory(options: argparse.Namespace) -> Figures:
    with fresh("switchyard", options.switchyard) as rig:
        app = App(address=rig.address, request_timeout=120)
        _fill(app, 1)
        before = _memory(app, rig)
        for n, part in enumerate(("first", "second"), 1):
            for done in range(0, options.tasks, 1000):
                _fill(app, min(options.tasks - done, 1000))
            time.sleep(options.seconds)
            after, counts = _memory(app, rig), app.queues.describe("q").counts
            if counts.held != n * options.tasks + 1:
                raise RuntimeError(f"not all tasks are sleeping: {counts}")
            for what in before:
                yield f"{part} {options.tasks} sleeping tasks, {what}: MB more", (after[what] - before[what]) / 1e6
            before = after


def _fill(app: App, count: int) -> None:
    def post(action: str, **body: object) -> Any:
        transport = app.client.transport
        answer: Any = transport.json("POST", transport.path("q", "/tasks:" + action), body)
        for result in answer.get("results", ()):
            if result.get("error"):
                raise RuntimeError(f"{action}: {result['error']}")
        return answer

    post("add", tasks=[{"kind": "nap", "json": "x" * 256}] * count)
    while count > 0:
        tokens = [task["leaseToken"] for task in post("poll", identity="bench", maxTasks=count, wait="30s")["tasks"]]
        post(
            "record",
            records=[{"leaseToken": t, "name": "nap", "type": "STEP_TYPE_SLEEP", "wait": "86400s"} for t in tokens],
        )
        post("release", leaseTokens=tokens)
        count -= len(tokens)


def _memory(app: App, rig: Rig) -> dict[str, int]:
    for _ in range(2):  # The second collection empties Go's pools.
        profile = app.client.transport.request("GET", "/debug/pprof/heap?gc=1&debug=1")
    return {"resident": resident(rig.server_pid), "live heap": int(re.findall(rb"# HeapAlloc = (\d+)", profile)[0])}


ROWS = {"rate": rate, "step": step, "signal": signal, "memory": memory}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--switchyard", default=str(Path(__file__).parents[2] / "bin/switchyard"), help="the server")
    parser.add_argument("--rows", nargs="+", choices=list(ROWS), default=list(ROWS))
    parser.add_argument("--systems", nargs="+", choices=list(STYLES), default=list(STYLES), help="for `rate`")
    parser.add_argument("--seconds", type=float, default=9, help="of each rate, and of rest before reading memory")
    parser.add_argument("--rounds", type=int, default=7, help="each has 1,000 steps, or 30 signals")
    parser.add_argument("--tasks", type=int, default=1_000_000, help="for `memory`")
    parser.add_argument("--out", type=Path, help="a JSON file for all figures")
    options = parser.parse_args()
    if min(options.seconds, options.rounds, options.tasks) <= 0:
        parser.error("--seconds, --rounds and --tasks must be above 0")
    options.switchyard = str(Path(options.switchyard).resolve())
    versions = {name: importlib.metadata.version(name) for name in ("dbos", "temporalio", "msgspec")}
    versions["python"] = platform.python_version()
    for name, program in ("postgres", postgres("postgres")), ("temporal development server", TEMPORAL):
        versions[name] = subprocess.check_output([program, "--version"], text=True).strip()
    figures: dict[str, float] = {}
    for row in options.rows:
        for name, figure in ROWS[row](options):
            print(f"{row:8}{name:48}{figure:12,.3f}", flush=True)
            figures[name] = round(figure, 3)
            if options.out:
                options.out.write_text(json.dumps({"versions": versions, "figures": figures}, indent=1) + "\n")


if __name__ == "__main__":
    main()
