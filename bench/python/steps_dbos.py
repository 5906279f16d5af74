"""DBOS is a library, so callers run their workflows in place. That spares it the polling of a queue."""

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed

from common import PAYLOAD
from dbos import DBOS
from steps_common import ADDRESS, CALLERS, STEPS, echo, echo_async, keep_calling

DBOS(
    config={
        "name": "bench",
        "system_database_url": f"postgresql://postgres@{ADDRESS}/bench",
        "sys_db_pool_size": CALLERS + 2,
        "executor_id": str(os.getpid()),
        "log_level": "WARNING",
    }
)
step, step_async = DBOS.step()(echo), DBOS.step()(echo_async)


@DBOS.workflow()
def threads(payload: str) -> None:
    for _ in range(STEPS):
        step(payload)


@DBOS.workflow()
async def coroutines(payload: str) -> None:
    for _ in range(STEPS):
        await step_async(payload)


def caller() -> None:
    while True:
        threads(PAYLOAD)


if __name__ == "__main__":
    DBOS.launch()
    if sys.argv[1] == "coroutines":
        asyncio.run(keep_calling(lambda: coroutines(PAYLOAD)))
    else:
        pool = ThreadPoolExecutor(CALLERS)
        next(as_completed([pool.submit(caller) for _ in range(CALLERS)])).result()
