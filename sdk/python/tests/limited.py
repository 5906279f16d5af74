"""The app of the tests of a hard limit on concurrency."""

import fcntl
import os
import time
from pathlib import Path

from switchyard_sdk import App, Retry, current_job

app = App()


@app.task
def part() -> None: ...


def wait(id: str) -> None:
    if id:
        part.handle(id).result()


async def wait_async(id: str) -> None:
    if id:
        await part.handle(id).result_async()


wait_in = {
    pool: app.task(kind=pool, pool=pool, max_attempts=1)(wait_async if pool == "async" else wait)
    for pool in ("async", "thread", "process")
}


@app.task(max_attempts=2, retry=Retry(0))
def exclusive(crash: bool) -> int:
    """Fails if another one is running, in any process."""
    with open("lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if crash and current_job().attempt == 1:
            os._exit(3)
        if crash:
            Path("started").touch()
            time.sleep(1.5)
    return current_job().attempt
