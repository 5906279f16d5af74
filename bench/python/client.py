"""A process that makes calls: client.py MODULE fill HANDLER TASKS, or client.py MODULE FUNCTION CALLERS SECONDS."""

import asyncio
import importlib
import inspect
import json
import sys
import threading
import time
from collections.abc import Awaitable, Callable


def blocking(function: Callable[[], object], callers: int, end: float) -> list[float]:
    times: list[float] = []

    def loop() -> None:
        while (start := time.perf_counter()) < end:
            function()
            times.append(time.perf_counter() - start)

    threads = [threading.Thread(target=loop) for _ in range(callers)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return times


async def concurrent(function: Callable[[], Awaitable[object]], callers: int, end: float) -> list[float]:
    times: list[float] = []

    async def loop() -> None:
        while (start := time.perf_counter()) < end:
            await function()
            times.append(time.perf_counter() - start)

    await asyncio.gather(*(loop() for _ in range(callers)))
    return times


def main(module: str, name: str, first: str, second: str) -> None:
    function = getattr(importlib.import_module(module), name)
    if name == "fill":
        function(first, int(second))
        return
    with asyncio.Runner() as runner:

        def measure(callers: int, seconds: float) -> list[float]:
            end = time.perf_counter() + seconds
            if inspect.iscoroutinefunction(function):
                return runner.run(concurrent(function, callers, end))
            return blocking(function, callers, end)

        measure(1, 0.1)
        print("ready", flush=True)
        sys.stdin.readline()
        start = time.perf_counter()
        times = measure(int(first), float(second))
        print(json.dumps({"seconds": time.perf_counter() - start, "times": times}))


if __name__ == "__main__":
    main(*sys.argv[1:])
