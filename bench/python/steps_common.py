"""The load of all systems: callers that each start a run of ten steps, and wait for its result."""

import asyncio
import os
from collections.abc import Awaitable, Callable

from common import count

ADDRESS = os.environ["BENCH_ADDRESS"]
CALLERS = int(os.environ.get("BENCH_CALLERS", 1))
STEPS = 10


def echo(payload: str) -> str:
    count()
    return payload


async def echo_async(payload: str) -> str:
    return echo(payload)


async def keep_calling(call: Callable[[], Awaitable[object]]) -> None:
    async def caller() -> None:
        while True:
            await call()

    await asyncio.gather(*(caller() for _ in range(CALLERS)))
