"""The app of the tests that start real workers."""

import asyncio
import logging
import os
import subprocess
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from switchyard_sdk import App, Cancelled, Retry, current_job

app = App("workers")
hoard = []


@app.task
def double(n: int) -> int:
    return 2 * n


def cube(n: int) -> int:
    return n**3


@app.task
def cubes(numbers: list[int]) -> list[int]:
    with ProcessPoolExecutor(1) as pool:
        return list(pool.map(cube, numbers))


@app.task
def letters(n: int) -> str:
    time.sleep(0.08)  # Too slow to be fetched ahead.
    return "x" * n


@app.task
def pid(megabytes: int = 0) -> int:
    hoard.append(b"x" * (megabytes << 20))
    return os.getpid()


@app.task
def note(file: str) -> None:
    with open(file, "a") as notes:
        print(current_job().queue, file=notes)
    time.sleep(0.01)


def stay(file: str, polite: bool = True) -> None:
    job = current_job()
    job.progress(0.5, str(os.getpid()))
    try:
        (job.sleep if polite else time.sleep)(1000)
    except Cancelled as error:
        Path(file).write_text(error.reason)
        raise


stay_in = {pool: app.task(kind=pool, pool=pool)(stay) for pool in ("thread", "process")}
once = app.task(kind="once", at_most_once=True, pool="thread")(stay)


@app.task(pool="process")
def run_program(output: str) -> None:
    with open(output, "w") as file:
        program = subprocess.Popen(["sleep", "1000"], stdout=file)
    current_job().progress(0)
    program.wait()


@app.task
async def stay_async(file: str, polite: bool = True) -> None:
    job = current_job()
    job.progress(0.5, str(os.getpid()))
    try:
        await asyncio.sleep(1000) if polite else time.sleep(1000)  # noqa: ASYNC251
    finally:
        Path(file).write_text(job.cancelled)  # noqa: ASYNC240


stay_in["async"] = stay_async


@app.task
def return_early() -> None:
    current_job().progress(0)
    while not current_job().cancelled:
        time.sleep(0.01)


@app.task(max_attempts=2, retry=Retry(0))
def last_words() -> None:
    current_job().steps.run("first", logging.getLogger("shop").info, "step")
    current_job().log("bye")
    os._exit(3)


if name := os.environ.get("SCHEDULE"):
    app.schedule(name, double.prepare(21), cron="0 6 * * 1", time_zone="Europe/Berlin", overlap="skip")


@app.task
def await_pid(release: str) -> int:
    """Once the file exists, wait for a subtask."""
    current_job().progress(0, str(os.getpid()))
    while not os.path.exists(release):
        current_job().sleep(0.02)
    return pid.add().result()
