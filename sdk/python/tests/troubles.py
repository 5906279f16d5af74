"""The app of the tests in which handlers go wrong. It writes what it hears to the current directory."""

import asyncio
import contextvars
import ctypes
import decimal
import json
import logging
import os
import resource
import signal
import sys
import threading
import time
from pathlib import Path

from switchyard_sdk import App, HoldQueue, current_job

app = App()
seen = contextvars.ContextVar("seen")

if Path(sys.argv[0]).name == "child.py":
    assert not os.path.exists("broken")
    decimal.getcontext().rounding = decimal.ROUND_HALF_UP
    seen.set(["import"])
    logging.getLogger("switchyard").addHandler(logging.FileHandler("log"))
    if os.environ.get("TROUBLES_DSN"):
        import sentry_sdk
        from sentry_sdk.integrations.logging import LoggingIntegration

        from switchyard_sdk import sentry

        integrations = [LoggingIntegration(event_level=logging.ERROR)]
        sentry_sdk.init(os.environ["TROUBLES_DSN"], auto_enabling_integrations=False, integrations=integrations)
        sentry_sdk.set_tag("team", "shop")
        sentry.instrument(app)


@app.on_outcome
def note(job, outcome):
    with open("outcomes", "a") as file:
        file.write(json.dumps([job.id, [outcome.state, outcome.type, outcome.result]]) + "\n")


@app.task(max_attempts=1)
def bad(how: str) -> None:
    if how == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif how == "segfault":
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        for _ in range(100):  # Their stacks must not crowd out this one.
            threading.Thread(target=time.sleep, args=[1000]).start()
        ctypes.string_at(0)
    elif how == "hang":
        current_job().progress(0)
        time.sleep(1000)
    elif how == "hold":
        raise HoldQueue("3600")
    logging.getLogger("shop").warning("about to fail", extra={"order": 7, "ratio": float("nan")})
    raise KeyError(how)


def stand_by(save: bool = False) -> object:
    job = current_job()
    before = job.checkpoint()
    if save:
        job.save_checkpoint("saved")
    job.progress(0)
    while not os.path.exists("go"):
        job.sleep(0.02)
    return before


bystander = app.task(max_attempts=1)(stand_by)
once = app.task(kind="once", at_most_once=True, pool="thread")(stand_by)


@app.task(max_attempts=1)
async def bystander_async() -> None:
    await asyncio.to_thread(stand_by)


def nest(depth: int) -> list[str]:
    """The innermost task returns the context that it has found, after each has changed its own."""
    found = [str(round(decimal.Decimal("2.345"), 2)), *seen.get()]
    decimal.getcontext().rounding = decimal.ROUND_DOWN
    seen.get().append("task")
    return nest_in[current_job().kind].add(depth - 1).result() if depth else found


async def nest_async(depth: int) -> list[str]:
    found = nest(0)
    return await nest_in["async"].add(depth - 1).result_async() if depth else found


nest_in = {
    pool: app.task(kind=pool, pool=pool)(nest_async if pool == "async" else nest) for pool in ("async", "thread")
}


def with_processes():
    nest_in["process"] = app.task(kind="process", pool="process")(nest)
    part = app.task(kind="part", pool="process")(lambda: None)
    app.task(kind="whole", pool="process")(lambda: part.add().result())
    return app


exhausted = False


@app.task(max_attempts=1)
def allocate(keep: bool) -> None:
    """Once a task has kept the memory, no other in its process gets any."""
    global exhausted
    if exhausted := exhausted or keep:
        bytes(1 << 60)


@app.task(max_attempts=1)
async def block(gil: bool) -> None:
    (ctypes.PyDLL(None) if gil else time).sleep(1000)


def quick_the_second_time() -> None:
    if not (ran := Path(current_job().id)).exists():
        ran.touch()
        stand_by()


blocked = app.task(max_attempts=1)(quick_the_second_time)


@app.task(max_attempts=1)
async def blocked_async() -> None:
    await asyncio.to_thread(quick_the_second_time)
