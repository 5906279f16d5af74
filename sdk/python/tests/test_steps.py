import asyncio
import contextlib
import inspect
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from switchyard_sdk import (
    App,
    InvalidArguments,
    NotRetryable,
    ServerError,
    Snooze,
    StepFailed,
    TaskFailed,
    current_job,
    otel,
)


@dataclass
class Point:
    x: int


def point(x) -> Point:
    if x < 0:
        raise NotRetryable("below zero", type="Negative", details=[x])
    return Point(x)


def start(app, body, **options):
    """Add a task that passes its steps to a function or a coroutine."""

    async def coroutine():
        return await body(current_job().steps)

    fn = coroutine if inspect.iscoroutinefunction(body) else lambda: body(current_job().steps)
    return app.task(kind=f"run{len(app.tasks)}", **options)(fn).add()


def failure(handle):
    with pytest.raises(TaskFailed) as caught:
        handle.result(0)
    return caught.value


def verdicts(attempts):
    return [attempt.verdict for attempt in attempts]


def test_steps_run_once_and_keep_their_types_through_restarts(app, yard):
    calls, seen = [], []

    def body(steps):
        seen.append([steps.run("a", partial(point, 1)), steps.key("b")])
        steps.run("b", calls.append, "b")
        steps.sleep("c", timedelta(days=2))
        steps.sleep_until("d", datetime.now(UTC) + timedelta(hours=1))

    start(app, body)
    assert verdicts(yard.drain(restart_after_steps=True)) == ["released"] * 4 + ["completed"]
    assert (calls, seen) == (["b"], [[Point(1), seen[0][1]]] * 5)


def test_a_caught_error_or_snooze_still_ends_the_run_and_attempts_count_from_the_last_step(app, yard):
    errors = {"a": [OSError(), Snooze(5)], "b": [StopIteration()]}

    def flaky(name):
        if errors[name]:
            raise errors[name].pop()

    def body(steps):
        for name in errors:
            with contextlib.suppress(BaseException):
                steps.run(name, flaky, name)

    start(app, body, max_attempts=2)
    assert verdicts(yard.drain()) == ["released", "failed", "failed", "completed"]


def test_drain_stops_at_signals_and_times_out_only_waits_with_a_timeout(app, yard):
    limited = start(app, lambda steps: steps.receive("go", timeout=60))
    endless = start(app, lambda steps: repr(steps.receive_any("either", {"at": Point, "stop": None})))
    yard.drain()
    assert limited.info().state == "held"
    yard.drain(time_out_waits=True)
    assert (limited.result(0), endless.info().state) == (None, "held")
    with pytest.raises(InvalidArguments, match='signal "at"'):
        endless.signal("at", float("nan"))
    with pytest.raises(ServerError, match='"go"'):
        limited.signal("go")
    asyncio.run(endless.signal_async("at", Point(2)))
    yard.drain()
    assert endless.result(0) == "('at', Point(x=2))"


def test_a_signal_that_does_not_fit_can_be_replaced_after_a_redrive(app, yard):
    handle = start(app, lambda steps: [steps.run("k", str, steps.key("k")), steps.receive("n", int)], max_attempts=1)
    handle.signal("n", "one")
    yard.drain(allow_dead=True)
    assert 'InvalidStep: step "n": the signal "n" does not fit' in str(failure(handle))
    [key] = (step.value for step in handle.steps() if step.name == "k")
    assert handle.redrive_from("n") == 1
    yard.drain()
    handle.signal("n", 1)
    yard.drain()
    assert handle.result(0) == [key, 1]


def test_children_return_typed_results_or_their_root_causes(app, yard):
    child, nobodys, seen = app.task(queue="other")(point), app.remote(kind="elsewhere")(point), []

    def body(steps):
        added = steps.add("one", child.prepare(7))
        three = [child.prepare(1), child.prepare(-1), nobodys.prepare(0)]
        seen[:] = added, steps.gather("none", []), *steps.gather("all", three, timeout=60, return_exceptions=True)
        steps.gather("last", [child.prepare(-2)])

    handle = start(app, body)
    assert [a.job.kind for a in yard.drain(allow_dead=True, time_out_waits=True)].count("point") == 4
    added, none, good, bad, late = seen
    assert (added.result(0), none, good, late.type) == (Point(7), [], Point(1), "Timeout")
    assert (bad.step, bad.child.info().state, pickle.loads(pickle.dumps(bad)).details) == ("all", "dead", [-1])
    error = failure(handle)
    assert (error.type, error.details, "in point" in error.stack) == ("Negative", [-2], True)


def test_a_wait_lets_parallel_steps_finish_and_is_no_failure(app, yard):
    provider, spans, states, ran = TracerProvider(), InMemorySpanExporter(), [], []
    provider.add_span_processor(SimpleSpanProcessor(spans))
    otel.instrument(app, provider)
    app.on_outcome(lambda job, outcome: states.append((outcome.state, outcome.type, outcome.exception)))
    begun = threading.Event()

    def slow():
        job = current_job()
        ran.append(job.id)
        begun.set()
        while not {"a", "b"} <= {step.name for step in app.handle(job.queue, job.id).steps()}:
            job.sleep(0.01)

    def threads(steps):
        with ThreadPoolExecutor() as pool:
            pool.submit(steps.run, "slow", slow)
            begun.wait()
            for name in "ab":
                pool.submit(steps.sleep, name, 60)

    async def group(steps):
        async with asyncio.TaskGroup() as tasks:
            for name in "ab":
                tasks.create_task(steps.sleep_async(name, 60))
            tasks.create_task(steps.run_async("slow", asyncio.to_thread, slow))

    async def gather(steps):
        waits = (steps.sleep_async(name, 60) for name in "ab")
        await asyncio.gather(*waits, steps.run_async("slow", asyncio.to_thread, slow), return_exceptions=True)

    ids = [start(app, body).id for body in (threads, group, gather)]
    yard.drain(skip_delays=False)
    yard.advance(60)
    yard.drain()
    assert ran == ids
    assert sorted(states) == [("completed", "", None)] * 3 + [("released", "", None)] * 3
    assert {(span.status.is_ok, len(span.events)) for span in spans.get_finished_spans()} == {(True, 0)}


def test_a_step_failure_in_an_exception_group_keeps_its_type(app, yard):
    async def body(steps):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(steps.run_async("p", point, -1))

    start(app, body)
    [attempt] = yard.drain(allow_dead=True)
    assert (attempt.error.type, attempt.error.message) == ("Negative", 'step "p": below zero')


def test_a_step_that_is_cut_short_by_the_timeout_is_not_recorded(yard):
    app = App(strict=True)

    def early():
        while not current_job().cancelled:
            threading.Event().wait(0.01)

    async def orphan(steps):
        await asyncio.wait([asyncio.create_task(steps.run_async("x", asyncio.sleep, 1000))], timeout=0)

    handles = [start(app, body, timeout=1, max_attempts=1) for body in (lambda steps: steps.run("x", early), orphan)]
    assert [attempt.error.type for attempt in yard.drain(allow_dead=True)] == ["Timeout"] * 2
    assert [handle.steps() for handle in handles] == [[], []]


def test_misuse_makes_the_task_dead_and_names_the_step(app, yard):
    child = app.task(point)

    async def mixed(steps):
        other = asyncio.create_task(steps.sleep_async("other", 5))
        await asyncio.sleep(0)
        with contextlib.suppress(NotRetryable):
            steps.sleep("x", 5)
        await other

    bodies = {
        "twice": lambda steps: [steps.run("x", int) for _ in range(2)],
        "nest": lambda steps: steps.run("outer", steps.sleep, "x", 1),
        "255 bytes": lambda steps: steps.run("x\ud800", int),
        "expected a function": lambda steps: steps.run("x", 3),
        "JSON": lambda steps: steps.run("x", lambda: object()),
        "bytes": lambda steps: steps.run("x", lambda: "x" * (2 << 20)),
        "run_async": lambda steps: steps.run("x", asyncio.sleep, 0),
        "got str": lambda steps: steps.sleep("x", "1h"),
        "no zone": lambda steps: steps.sleep_until("x", datetime.fromisoformat("2030-01-01")),
        "a list": lambda steps: steps.receive_any("x", "name"),
        "prepare": lambda steps: steps.gather("x", [child]),
        "unique": lambda steps: steps.add("x", child.using(unique="u").prepare(1)),
        "_async methods": mixed,
    }
    handles = {problem: start(app, body) for problem, body in bodies.items()}
    handles["at_most_once"] = start(app, lambda steps: steps.run("x", int), at_most_once=True)
    assert set(verdicts(yard.drain(allow_dead=True))) == {"dead"}
    for problem, handle in handles.items():
        error = failure(handle)
        assert (error.type, 'step "x' in error.message, problem in error.message) == ("InvalidStep", True, True), error


def test_a_journal_of_several_pages_is_read_whole(app, yard):
    ran = []

    async def body(steps):
        values = [await steps.run_async(f"s{i}", lambda: ran.append(1) or "x" * 900_000) for i in range(8)]
        await steps.sleep_async("nap", 60)
        return sum(map(len, values))

    handle = start(app, body)
    assert yard.drain()[-1].job._task.journal.next_page_token
    assert (handle.result(0), len(ran), len(handle.steps())) == (7_200_000, 8, 9)


def test_a_direct_call_needs_no_server():
    app = App(strict=True)
    child = app.task(point)

    @app.task
    def whole(x, timeout=5):
        steps = current_job().steps
        steps.sleep("nap", 1e6)
        return steps.run("a", point, 1), steps.gather("b", [child.prepare(x)]), steps.receive("c", timeout=timeout)

    assert whole(2) == (Point(1), [Point(2)], None)
    with pytest.raises(StepFailed, match="below zero"):
        whole(-1)
    with pytest.raises(NotRetryable, match="no signal can reach"):
        whole(2, None)


def test_a_function_can_name_types_that_only_a_type_checker_imports(app, yard):
    def locate(x: Unknown) -> Point:  # noqa: F821
        return Point(x)

    handle = start(app, lambda steps: steps.run("locate", locate, 1).x)
    yard.drain()
    assert handle.result(0) == 1
