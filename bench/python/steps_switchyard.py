"""Switchyard's tasks. As a program, it is their callers."""

import asyncio
import sys
import time

from common import PAYLOAD
from steps_common import ADDRESS, STEPS, echo, echo_async, keep_calling

from switchyard_sdk import App, current_job

app = App(address=ADDRESS)
unworked = app.remote(queue="unworked")(echo)


@app.task
def threads(payload: str) -> None:
    for i in range(STEPS):
        current_job().steps.run(f"step {i}", echo, payload)


@app.task
async def coroutines(payload: str) -> None:
    for i in range(STEPS):
        await current_job().steps.run_async(f"step {i}", echo_async, payload)


@app.task(max_attempts=1)
def alternate(count: int) -> list[tuple[float, float]]:
    """Return the times of adds and steps, which take turns so that both meet the same disk."""
    steps, times = current_job().steps, []
    for i in range(count):
        start = time.perf_counter()
        unworked.add(PAYLOAD)
        middle = time.perf_counter()
        steps.run(f"step {i}", echo, PAYLOAD)
        times.append((middle - start, time.perf_counter() - middle))
    return times


@app.task(max_attempts=1)
def arrive(signalled: bool) -> float:
    if signalled:
        current_job().steps.receive("go", bool)
    return time.monotonic()


async def call(kind: str) -> None:
    await (await app.tasks[kind].add_async(PAYLOAD)).result_async()


if __name__ == "__main__":
    asyncio.run(keep_calling(lambda: call(sys.argv[1])))
