"""An app for workers, whose handlers stop at breakpoints."""

import asyncio

from switchyard_sdk import App

app = App(strict=True)


def stop(x: int) -> int:
    breakpoint()
    doubled = 2 * x
    return doubled


stop_in = {pool: app.task(kind=pool, pool=pool, max_attempts=1)(stop) for pool in ("thread", "process")}


@app.task(max_attempts=1)
async def stop_async(x: int) -> int:
    breakpoint()
    await asyncio.sleep(0.01)
    doubled = 2 * x
    return doubled


stop_in["async"] = stop_async


@app.task(max_attempts=1, pool="process")
def hang() -> None:
    asyncio.run(asyncio.sleep(1000))
