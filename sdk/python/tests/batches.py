"""The app of the tests that run batch handlers in real workers. Only a full batch starts in time."""

import asyncio
import os

from switchyard_sdk import App, Retry

app = App()
FLAGS = "--threads=1", "--concurrency=1", "--default-timeout=0", "--kill-after=0"


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
async def coroutine(items):
    """A payload names a file to wait for."""
    if any(item.payload == "crash" for item in items):
        os._exit(3)
    while not all(map(os.path.exists, (item.payload for item in items))):
        cancelled = any(item.job.cancelled for item in items)
        for item in items:
            item.job.progress(cancelled)
        await asyncio.sleep(0.02)
    return [[len(items), item.job.attempt] for item in items]


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
def function(items):
    return asyncio.run(coroutine.fn(items))


@app.batch_task(wait=0.3)
def brief(items):
    return [os.getpid()] * len(items)


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
def invert(items):
    return [1 / item.payload for item in items]
