"""Calls that follow an ordinary timer while another call is open."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_step_branches import long_timeouts  # noqa: F401
from test_steps import start, verdicts

from switchyard_sdk import current_job
from switchyard_sdk.steps import _markers, _pace, _reactions, _requests, _wakeups


@pytest.fixture
def warnings(monkeypatch):
    texts = []
    monkeypatch.setattr(_requests.Server, "warn", lambda self, text: texts.append(text))
    return texts


def markers(handle):
    return [step.name for step in handle.steps() if step.name.startswith("switchyard:late ")]


async def timer():
    """The loop goes idle before it ends, however slow the machine is."""
    idle = asyncio.Event()
    _wakeups.when_settled(asyncio.get_running_loop(), current_job(), idle.set)
    await idle.wait()
    await asyncio.sleep(0.05)


async def unrecorded_timeout():
    await timer()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(0.01):
            await asyncio.sleep(6000)


@pytest.mark.parametrize("limit", [timer, unrecorded_timeout])
@pytest.mark.parametrize("kind", ["slow", "instant", "interrupted"])
def test_a_step_that_has_lost_to_a_timer_loses_in_every_replay(app, yard, kind, limit, monkeypatch, warnings):
    monkeypatch.setattr(_pace, "BUSY_SECONDS", 0)
    monkeypatch.setattr(_pace, "MISSING_SECONDS", 0)
    won = []

    async def body(steps):
        async def fallback():
            if kind != "instant":
                go.set()
                await a
            if kind == "interrupted" and len(won) == 1:
                raise OSError

        go = asyncio.Event()
        await steps.run_async("first", int)
        a = asyncio.create_task(steps.run_async("A", go.wait))
        await asyncio.wait([a, asyncio.create_task(limit())], return_when=asyncio.FIRST_COMPLETED)
        won.append(a.done())
        await steps.run_async("B", fallback)
        go.set()
        await a
        await steps.sleep_async("nap", 3600)

    handle = start(app, body)
    yard.drain()
    assert (set(won), markers(handle), warnings) == ({False}, ["switchyard:late B after 1"], [])


@pytest.mark.parametrize("name", ["B", "é" * 127], ids=["short", "long"])
def test_a_future_that_has_timed_out_does_so_in_a_replay(app, yard, name):
    seen = []

    def body(steps):
        begun = threading.Event()
        go = threading.Event()
        with ThreadPoolExecutor() as pool:
            a = pool.submit(steps.run, "A", lambda: begun.set() or go.wait())
            if not seen:
                begun.wait()
            try:
                seen.append(a.result(0.1))
            except TimeoutError:
                seen.append(steps.run(name, lambda: go.set() or (a.result() and "fallback")))
        steps.sleep("nap", 3600)

    start(app, body)
    yard.drain()
    assert seen == ["fallback"] * 2


async def remind_twice(steps, reminds=True):
    nap = asyncio.create_task(steps.sleep_async("nap", 3600))
    for name in "BC" if reminds else "":
        await timer()
        await steps.run_async(name, int)
    await nap


def test_a_replay_gives_up_on_all_late_calls_with_one_warning(app, yard, monkeypatch, warnings):
    monkeypatch.setattr(_pace, "LATE_SECONDS", 0)
    monkeypatch.setattr(_pace, "MISSING_SECONDS", 0)
    reminds = [False, True]

    async def body(steps):
        await remind_twice(steps, reminds.pop())

    start(app, body)
    assert verdicts(yard.drain()) == ["released", "completed"]
    assert [text.partition(":")[0] for text in warnings if "in time" in text] == ['step "B"']


@pytest.mark.parametrize(("limit", "value"), [("MAX_MARKERS", 1), ("MAX_ENTRIES", 3)])
def test_markers_do_not_fill_the_journal(app, yard, monkeypatch, limit, value):
    monkeypatch.setattr(_markers, limit, value)
    handle = start(app, remind_twice)
    yard.drain()
    assert markers(handle) == ["switchyard:late B after 0"]


@pytest.mark.parametrize("own_loop", [False, True])
def test_sequences_and_gathers_get_no_marker(app, yard, own_loop, monkeypatch):
    monkeypatch.setattr(_reactions, "THREAD_SECONDS", 0)

    async def branch(steps, name):
        for i in range(3):
            await steps.run_async(f"{name}{i}", asyncio.sleep, 0.01)

    async def body(steps):
        await branch(steps, "first")
        await timer()
        await asyncio.gather(*(branch(steps, name) for name in "abc"))

    handle = start(app, (lambda steps: asyncio.run(body(steps))) if own_loop else body)
    yard.drain()
    assert markers(handle) == []


def test_a_call_after_a_recorded_expiry_gets_no_marker(app, yard):
    async def body(steps):
        go = asyncio.Event()
        a = asyncio.create_task(steps.run_async("A", go.wait))
        await asyncio.wait([a], timeout=0.05)
        await steps.run_async("B", go.set)
        await a

    handle = start(app, body)
    yard.drain()
    assert markers(handle) == []


def test_completing_without_a_completed_step_warns(app, yard, warnings):
    def body(steps):
        steps.run("charge", int)
        if current_job().attempt == 1:
            steps.run("refund", int)
            raise OSError
        steps.run("ship", int)

    start(app, body)
    yard.drain()
    assert warnings == [
        'step "refund": an earlier run has completed it, but this one has finished without it; '
        "if it undid earlier work, check the task"
    ]


def test_a_branch_that_is_open_at_the_return_causes_no_warning(app, yard, warnings):
    async def branch(steps):
        await steps.run_async("a", int)
        await steps.run_async("b", int)

    async def body(steps):
        task = asyncio.create_task(branch(steps))
        await asyncio.sleep(0)
        if current_job().attempt == 1:
            await task
            raise OSError

    start(app, body)
    assert (verdicts(yard.drain()), warnings) == (["failed", "completed"], [])


def test_the_warning_about_a_busy_branch_says_which_sleep_wakes_a_task(app, yard, monkeypatch, warnings):
    monkeypatch.setattr(_pace, "BUSY_SECONDS", 0)

    async def body(steps):
        async with asyncio.TaskGroup() as group:
            group.create_task(steps.receive_async("go"))
            group.create_task(asyncio.sleep(6000))

    start(app, body)
    yard.drain()
    assert warnings[0].endswith("asyncio.sleep does not wake a suspended task, but steps.sleep_async does")
