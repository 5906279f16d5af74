"""Handlers whose tasks or threads call steps side by side."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, as_completed, wait

import pytest
from test_steps import failure, point, start, verdicts

from switchyard_sdk import StepFailed, current_job
from switchyard_sdk._transport._http import Transport
from switchyard_sdk.steps import _pace, _pools, _wakeups


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    """No limit runs out, however slow the machine is."""
    monkeypatch.setattr(_pace, "BUSY_SECONDS", 500)
    monkeypatch.setattr(_pace, "MISSING_SECONDS", 500)
    monkeypatch.setattr(_pace, "LATE_SECONDS", 500)
    monkeypatch.setattr(_pools, "_POOL_REACTION_SECONDS", 500)


def entries(handle):
    """Whether a call gets a marker can depend on the speed of the machine."""
    return [step for step in handle.steps() if not step.name.startswith("switchyard:late ")]


def states(handle):
    return {step.name: step.state for step in entries(handle) if step.type != "child"}


async def with_wait_for(steps, fn, seconds):
    await asyncio.wait_for(steps.run_async("primary", fn), seconds)


async def with_timeout(steps, fn, seconds):
    async with asyncio.timeout(seconds):
        await steps.run_async("primary", fn)


async def with_eager_task(steps, fn, seconds):
    await asyncio.wait_for(asyncio.create_task(steps.run_async("primary", fn), eager_start=True), seconds)


async def with_wait(steps, fn, seconds):
    task = asyncio.create_task(steps.run_async("primary", fn))
    await asyncio.wait([task], timeout=seconds)
    if task.cancel():
        raise TimeoutError


@pytest.mark.parametrize("limit", [with_wait_for, with_timeout, with_eager_task, with_wait])
def test_an_abandoned_step_stays_abandoned_and_a_replay_does_not_sit_out_its_timeout(app, yard, limit):
    charged = []

    async def primary():
        if not charged:
            await asyncio.Event().wait()
        charged.append("primary")

    async def body(steps):
        try:
            await limit(steps, primary, 6000 if charged else 0.05)
        except TimeoutError:
            await steps.run_async("backup", charged.append, "backup")
        await steps.sleep_async("nap", 3600)

    handle = start(app, body)
    yard.drain()
    assert (charged, states(handle)["primary"], handle.result(0)) == (["backup"], "abandoned", None)


def test_an_abandoned_step_that_is_not_cancelled_again_fails_the_attempt(app, yard, monkeypatch):
    monkeypatch.setattr(_pace, "BUSY_SECONDS", 0)
    limits = [None, 0.05]

    async def body(steps):
        with contextlib.suppress(TimeoutError):
            await with_timeout(steps, asyncio.Event().wait, limits.pop())
        await steps.sleep_async("nap", 3600)

    handle = start(app, body, max_attempts=1)
    yard.drain(allow_dead=True)
    assert 'InvalidStep: step "primary"' in str(failure(handle))
    assert "redrive the task from this step, or rename it" in str(failure(handle))


def test_a_step_whose_cancellation_fails_the_attempt_is_tried_again(app, yard):
    async def body(steps):
        first = current_job().attempt == 1
        await with_timeout(steps, asyncio.Event().wait if first else int, 0.05 if first else None)

    start(app, body)
    assert verdicts(yard.drain()) == ["failed", "completed"]


def test_a_step_that_a_task_group_has_cancelled_does_not_start_after_the_compensation(app, yard):
    ran = []

    async def body(steps):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(steps.run_async("slow", lambda: ran.append("slow") or asyncio.Event().wait()))
                group.create_task(steps.run_async("bad", point, -1))
        except* StepFailed:
            await steps.run_async("undo", ran.append, "undo")
        await steps.sleep_async("nap", 3600)

    start(app, body)
    assert (verdicts(yard.drain())[-1], ran) == ("completed", ["slow", "undo"])


def test_a_second_try_beside_a_slow_step_is_replayed(app, yard):
    seen = []

    async def body(steps):
        hedged = asyncio.Event()
        slow = asyncio.create_task(steps.run_async("slow", hedged.wait))
        done, _ = await asyncio.wait([slow], timeout=6000 if seen else 0.05)
        seen.append("slow" if done else await steps.run_async("second", str, "second"))
        hedged.set()
        await slow
        await steps.sleep_async("nap", 3600)

    start(app, body)
    yard.drain()
    assert seen == ["second"] * 2


def test_a_branch_that_is_busy_outside_of_steps_delays_the_suspension(app, yard):
    async def remind(steps):
        await asyncio.sleep(0.2)
        await steps.run_async("remind", int)

    async def tasks(steps):
        async with asyncio.TaskGroup() as group:
            group.create_task(steps.receive_async("go"))
            group.create_task(remind(steps))

    def threads(steps):
        with ThreadPoolExecutor() as pool:
            pool.submit(steps.receive, "go")
            time.sleep(0.2)
            steps.run("remind", int)

    handles = [start(app, body) for body in (tasks, threads, lambda steps: asyncio.run(tasks(steps)))]
    assert verdicts(yard.drain()) == ["released"] * 3
    assert [states(handle) for handle in handles] == [{"go": "waiting", "remind": "completed"}] * 3


def test_a_branch_that_was_not_seen_takes_the_suspension_back(app, yard):
    suspended = threading.Event()

    def body(steps):
        with ThreadPoolExecutor() as pool:
            pool.submit(lambda: suspended.wait() and steps.run("late", int))
            try:
                steps.receive("go")
            finally:
                suspended.set()

    handle = start(app, body)
    assert verdicts(yard.drain()) == ["released"] * 2
    assert states(handle) == {"go": "waiting", "late": "completed"}


def test_branches_behind_a_semaphore_or_a_queue_are_suspended_too(app, yard):
    async def body(steps):
        limit = asyncio.Semaphore(1)
        results = asyncio.Queue()

        async def branch(name):
            async with limit:
                results.put_nowait(await steps.sleep_async(name, 3600))

        tasks = [asyncio.create_task(branch(name)) for name in "ab"]
        return [await results.get() for _ in tasks]

    start(app, body)
    assert verdicts(yard.drain()) == ["released", "released", "completed"]


def test_a_thread_can_join_a_step_that_has_begun_alone(app, yard):
    ran = []

    def body(steps):
        begun = threading.Event()
        steps.run("first", int)
        with ThreadPoolExecutor() as pool:
            other = pool.submit(lambda: begun.wait() and steps.run("other", ran.append, "other"))
            steps.run("lone", lambda: begun.set() or other.result() or ran.append("lone"))

    handle = start(app, body)
    assert (verdicts(yard.drain()), ran) == (["completed"], ["other", "lone"])
    assert [step.name for step in sorted(entries(handle), key=lambda step: step.order)] == ["first", "other", "lone"]


def test_a_wait_ends_while_a_step_is_running(app, yard):
    async def body(steps):
        work = asyncio.create_task(steps.run_async("work", asyncio.Event().wait))
        await steps.sleep_async("deadline", 0.05)
        return work.cancel()

    handle = start(app, body)
    assert (verdicts(yard.drain()), handle.result(0)) == (["completed"], True)


def test_a_handler_can_return_while_a_wait_is_open(app, yard):
    async def body(steps):
        tasks = [asyncio.create_task(call) for call in (steps.sleep_async("late", 3600), steps.receive_async("go"))]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()

    handle = start(app, body)
    handle.signal("go", "approved")
    assert (verdicts(yard.drain()), handle.result(0)) == (["completed"], "approved")


def test_threads_see_the_same_winner_and_order_in_every_replay(app, yard):
    seen = set()

    def body(steps):
        decided = threading.Event()
        with ThreadPoolExecutor(8) as pool:
            futures = [pool.submit(steps.run, "slow", decided.wait), pool.submit(steps.run, "fast", str, "fast")]
            winners = [future.result() for future in wait(futures, return_when=FIRST_COMPLETED).done]
            decided.set()
        with ThreadPoolExecutor(8) as pool:
            futures = [pool.submit(steps.run, f"n{i}", int, i) for i in range(20)]
            seen.add((*winners, *(future.result() for future in as_completed(futures))))
        for i in range(10):
            steps.sleep(f"nap {i}", 3600)

    start(app, body)
    yard.drain()
    assert [(order[0], len(order)) for order in seen] == [("fast", 21)]


def test_a_step_or_a_lone_wait_is_one_request_and_parallel_waits_share_theirs(app, yard, monkeypatch):
    actions = []
    request = Transport.request

    def counted(self, method, path, *args, **kwargs):
        actions.append(path.rpartition(":")[2])
        return request(self, method, path, *args, **kwargs)

    async def many(steps):
        await asyncio.gather(*(steps.sleep_async(f"nap {i}", 3600) for i in range(2000)))

    monkeypatch.setattr(Transport, "request", counted)
    start(app, lambda steps: [steps.run("a", int), steps.receive("b")])
    yard.drain()
    assert (actions.count("record"), actions.count("journal")) == (2, 0)
    handle = start(app, many)
    yard.drain(skip_delays=False)
    assert actions.count("record") == 4
    yard.advance(7200)
    assert (verdicts(yard.drain()), handle.result(0)) == (["completed"], None)


def test_a_replay_cannot_abandon_a_step_that_an_earlier_run_has_gone_on_with(app, yard):
    ran = []

    async def body(steps):
        task = asyncio.create_task(steps.run_async("primary", ran.append, "primary"))
        await asyncio.sleep(0)
        if current_job()._task.journal and current_job().attempt == 1:
            task.cancel()  # As a timeout would, if a neighbour had blocked the event loop.
        await asyncio.wait([task])
        if task.cancelled():
            await steps.run_async("backup", ran.append, "backup")
        await steps.sleep_async("nap", 3600)

    start(app, body)
    assert (verdicts(yard.drain()), ran) == (["released", "failed", "completed"], ["primary"])


@pytest.mark.parametrize("continues", [False, True])
def test_a_wait_that_was_just_cancelled_gives_its_message_back_first(app, yard, continues):
    @app.task
    async def read(race):
        steps = current_job().steps
        if race:
            tasks = list(map(asyncio.create_task, [steps.receive_async("go"), steps.next_message_async("loser", "m")]))
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            tasks[1].cancel()
            if continues:
                await steps.continue_as_new_async(False)
        return (await steps.next_message_async("next", "m")).value

    handle = read.add(True)
    handle.signal("go")
    handle.send("m", 1)
    handle.send("m", 2)
    yard.drain()
    assert handle.result(0) == 1


def test_what_is_abandoned_just_before_the_completion_is_recorded(app, yard):
    child = app.remote(kind="elsewhere")(point).prepare(1)

    def function(steps):
        steps.first(steps.waits.gather("work", [child]), steps.waits.sleep("limit", 60))

    async def coroutine(steps):
        work = asyncio.create_task(steps.gather_async("work", [child]))
        await steps.sleep_async("limit", 60)
        work.cancel()

    handles = [start(app, body) for body in (function, coroutine)]
    yard.drain()
    assert [step.state for handle in handles for step in handle.steps() if step.type == "gather"] == ["abandoned"] * 2


def test_the_steps_of_one_gather_return_without_a_turn_of_the_loop_for_each(app, yard, monkeypatch):
    looks = []
    look = _wakeups._jobs_with_callbacks
    monkeypatch.setattr(_wakeups, "_jobs_with_callbacks", lambda loop: looks.append(1) or look(loop))

    async def body(steps):
        values = await asyncio.gather(*(steps.run_async(f"s{i}", int, i) for i in range(200)))
        await steps.sleep_async("nap", 3600)
        return values

    handle = start(app, body)
    yard.drain(skip_delays=False)
    looks.clear()
    yard.drain()
    assert handle.result(0) == list(range(200))
    assert len(looks) < 50
