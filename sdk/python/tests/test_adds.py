"""An add's outcome depends only on its own partition."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from switchyard_sdk._adds import Adds
from switchyard_sdk._config import Settings
from switchyard_sdk._http import Transport
from switchyard_sdk.errors import ServerError

LIMIT = 60


class PartlyDown(Transport):
    """A server that fails or holds each request with the task "down", until it is mended."""

    def __init__(self, fault):
        super().__init__(Settings(address="127.0.0.1:1", request_timeout=10 * LIMIT))
        self.fault = fault
        self.mended = threading.Event()

    def _exchange(self, at, method, path, body, limit, interrupt):
        tasks = json.loads(body)["tasks"]
        if "down" in tasks and not self.mended.wait(limit if self.fault == "DEADLINE_EXCEEDED" else 0):
            raise ServerError(self.fault, "a partition is down")
        return json.dumps({"results": [{"id": task} for task in tasks]}).encode()


@pytest.mark.parametrize("fault", ["OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "STORAGE_FAILED"])
@pytest.mark.parametrize("threads", [True, False])
def test_adds_succeed_while_another_partition_is_down(fault, threads):
    server = PartlyDown(fault)
    adds = Adds(server, "q", "")

    async def produce(pool):
        def add(name):
            spec = json.dumps(name).encode()
            return asyncio.wrap_future(pool.submit(adds.add, spec)) if threads else adds.add_async(spec)

        down = []
        try:
            for _ in range(3):
                calls = [add(name) for name in ("down", "down", "a", "down", "b")]
                down += [calls[0], calls[1], calls[3]]
                added = await asyncio.wait_for(asyncio.gather(calls[2], calls[4]), LIMIT)
                assert [item.id for item in added] == ["a", "b"]
            if fault == "STORAGE_FAILED":
                await asyncio.wait(down)
        finally:
            server.mended.set()
        return await asyncio.gather(*down, return_exceptions=True)

    with ThreadPoolExecutor(16) as pool:
        outcomes = asyncio.run(produce(pool))
    assert [isinstance(outcome, ServerError) for outcome in outcomes] == [fault == "STORAGE_FAILED"] * 9
