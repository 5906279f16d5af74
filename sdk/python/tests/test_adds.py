"""An add's outcome depends only on its own partition."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from switchyard_sdk._adds._senders import Adds
from switchyard_sdk._config import Settings
from switchyard_sdk._transport._http import Transport
from switchyard_sdk.errors import ServerError

LIMIT = 60


class PartlyDown(Transport):
    """A server that fails or holds each request with the task "down", until it is mended."""

    def __init__(self, fault):
        super().__init__(Settings(address="127.0.0.1:1", request_timeout=10 * LIMIT))
        self.fault = fault
        self.mended = threading.Event()

    def _exchange(self, at, method, path, body, limit, interrupt, wait, history=None):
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


class Partitioned(Transport):
    """A server whose partition for the IDs "down…" is unavailable. Later it may refuse whole requests."""

    def __init__(self, request_timeout, refuses_from=None):
        super().__init__(Settings(address="127.0.0.1:1", request_timeout=request_timeout))
        self.refuses_from = refuses_from
        self.requests = []

    def _exchange(self, at, method, path, body, limit, interrupt, wait, history=None):
        request = json.loads(body)
        ids = [task["id"] for task in request["tasks"]]
        self.requests.append(ids)
        if len(self.requests) == self.refuses_from:
            raise ServerError("ACCESS_DENIED", "the key was revoked")
        if not request.get("itemErrors"):
            raise ServerError("OUTCOME_UNKNOWN", "a partition is down", {"item_errors": "true"})
        results = [{"error": {"reason": "NOT_READY"}} if id.startswith("down") else {"id": id} for id in ids]
        return json.dumps({"results": results}).encode()

    def add(self, tasks):
        answers = Adds(self, "q", "").add_many([json.dumps(task).encode() for task in tasks])
        return [answer.reason if isinstance(answer, ServerError) else answer.id for answer in answers]


def test_a_batch_retries_only_unavailable_tasks_and_never_calls_them_refused():
    server = Partitioned(LIMIT, refuses_from=4)
    assert server.add([{"id": "a"}, {"id": "down"}]) == ["a", "OUTCOME_UNKNOWN"]
    assert server.requests[2:] == [["down"], ["down"]]


def test_a_large_batch_goes_on_unless_a_task_would_overtake_another():
    first = [*({"id": str(i)} for i in range(999)), {"id": "down", "key": "k"}]
    later = [{"id": "same key", "key": "k"}, {"id": "dependent", "after": [{"id": "same key"}]}, {"id": "free"}]
    server = Partitioned(0.01)
    assert server.add(first + later)[998:] == ["998", "OUTCOME_UNKNOWN", "NOT_READY", "NOT_READY", "free"]
    assert server.requests[-1] == ["free"]
