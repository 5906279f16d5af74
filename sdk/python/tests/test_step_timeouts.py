"""Timeouts of asyncio around the calls of steps."""

import asyncio
import contextlib
import itertools
import time

import pytest
from test_step_branches import long_timeouts, states  # noqa: F401
from test_steps import start

from switchyard_sdk import Retry
from switchyard_sdk.steps import _pace


async def wait(task, seconds):
    if not (await asyncio.wait([task], timeout=seconds))[0]:
        raise TimeoutError


async def wait_for(task, seconds):
    await asyncio.wait_for(asyncio.shield(task), seconds)


async def timeout(task, seconds):
    async with asyncio.timeout(seconds):
        await asyncio.shield(asyncio.gather(task))


async def as_completed(task, seconds):
    await next(asyncio.as_completed([task], timeout=seconds))


async def sibling(task, seconds):
    await asyncio.create_task(wait(task, seconds))


async def expires(awaitable):
    with contextlib.suppress(TimeoutError):
        await awaitable
        return False
    return True


@pytest.mark.parametrize("polls", [1, 50])
@pytest.mark.parametrize("limit", [wait, wait_for, timeout, as_completed, sibling])
def test_timeouts_expire_as_often_in_a_replay_and_share_an_entry(app, yard, limit, polls, monkeypatch):
    # On a starved machine, a deadline could pass before its timeout begins. asyncio then sets no timer.
    clock = itertools.count(time.monotonic(), 0.0002)
    monkeypatch.setattr(asyncio.BaseEventLoop, "time", lambda loop: next(clock))
    seen = []

    async def body(steps):
        await steps.run_async("first", int)
        go = asyncio.Event()
        slow = asyncio.create_task(steps.run_async("s" * 255, go.wait))
        expired = [await expires(limit(slow, 6000 if seen else 0.001)) for _ in range(polls)]
        go.set()
        seen.append([*expired, await expires(limit(slow, 6000))])
        await steps.sleep_async("nap", 3600)

    handle = start(app, body)
    yard.drain()
    assert seen == [[True] * polls + [False]] * 2
    assert len(states(handle)) == 4


def test_a_timeout_expires_between_the_same_outcomes(app, yard):
    seen = []

    async def body(steps):
        go = asyncio.Event()
        slow = asyncio.create_task(steps.run_async("slow", go.wait))
        events = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(6000), asyncio.timeout(3000) as limit:
                events.append(await steps.run_async("quick", str, "quick"))
                limit.reschedule(asyncio.get_running_loop().time() + (3000 if seen else 0.2))
                events.append(await asyncio.shield(slow))
        go.set()
        await slow
        seen.append(events)
        await steps.sleep_async("nap", 3600)

    start(app, body)
    yard.drain()
    assert seen == [["quick"]] * 2


def test_a_slow_replay_does_not_expire_a_timeout(app, yard):
    seen = []

    async def body(steps):
        task = asyncio.create_task(steps.run_async("quick", int))
        asyncio.get_running_loop().call_soon(time.sleep, 0.01)
        seen.append(await expires(wait(task, 0.001 if seen else 6000)))
        await steps.sleep_async("nap", 3600)

    start(app, body)
    yard.drain()
    assert seen == [False, False]


@pytest.mark.parametrize("own_loop", [False, True])
@pytest.mark.parametrize("kind", ["signal", "child", "attempts"])
def test_a_timeout_outlasts_a_suspension(app, yard, kind, own_loop):
    child = app.task(kind="child")(lambda: 1)

    def call(steps):
        if kind == "child":
            return steps.gather_async("long", [child.using(delay=9000).prepare()])
        if kind == "attempts":
            return steps.using(max_attempts=9, retry=Retry(4000, 4000, jitter=0)).run_async("long", int, "x")
        return steps.receive_async("long")

    async def body(steps):
        long = await expires(asyncio.wait_for(call(steps), 6000))
        short = await expires(asyncio.wait_for(steps.receive_async("short"), 0.05))
        await steps.sleep_async("nap", 3600)
        return [long, short]

    handle = start(app, (lambda steps: asyncio.run(body(steps))) if own_loop else body)
    for seconds, state in [(0, "waiting"), (5000, "waiting"), (1001, "abandoned")]:
        yard.advance(seconds)
        yard.drain(skip_delays=False)
        assert states(handle)["long"] == state
    yard.drain()
    assert (handle.result(0), states(handle)["short"]) == ([True, True], "abandoned")


def test_a_timeout_keeps_its_deadline_through_several_suspensions(app, yard):
    async def body(steps):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(10_000):
                for i in range(9):
                    await steps.sleep_async(f"nap {i}", 4000)
        return i

    handle = start(app, body)
    yard.drain(restart_after_steps=True)
    assert handle.result(0) == 2


def test_a_wait_that_ends_in_time_leaves_no_sleep_behind(app, yard):
    async def body(steps):
        value = await asyncio.wait_for(steps.receive_async("first"), 6000)
        return value + await steps.receive_async("second")

    handle = start(app, body)
    yard.drain()
    handle.signal("first", 1)
    yard.drain()
    assert [name for name, state in states(handle).items() if state == "waiting"] == ["second"]
    yard.advance(7000)
    handle.signal("second", 2)
    yard.drain()
    assert handle.result(0) == 3


@pytest.mark.parametrize("seconds", [0.001, 60])
def test_polling_a_wait_does_not_fill_the_journal(app, yard, monkeypatch, seconds):
    monkeypatch.setattr(_pace, "BUSY_SECONDS", 0.01)

    async def body(steps):
        month = asyncio.create_task(steps.sleep_async("month", 30 * 86400))
        while not month.done():
            await asyncio.wait([month], timeout=seconds)
        await month

    handle = start(app, body)
    yard.drain()
    assert handle.result(0) is None
    assert len(states(handle)) < 70


def test_a_step_that_is_cancelled_after_a_timeout_is_abandoned_before_the_fallback_starts(app, yard):
    async def body(steps):
        await steps.run_async("first", int)
        slow = asyncio.create_task(steps.run_async("slow", asyncio.Event().wait))
        await asyncio.wait([slow], timeout=0.05)
        slow.cancel()
        return await steps.run_async("fallback", lambda: states(handle).get("slow"))

    handle = start(app, body)
    yard.drain()
    assert handle.result(0) == "abandoned"
