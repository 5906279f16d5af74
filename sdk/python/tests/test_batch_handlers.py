import asyncio
import contextvars
import subprocess
import sys
import threading
from collections.abc import Sequence
from dataclasses import dataclass

import batches
import pytest

from switchyard_sdk import App, BatchItem, InvalidArguments, NotRetryable, RetryAfter, Snooze, TaskFailed, current_job


@dataclass
class Visit:
    page: int


@pytest.mark.parametrize("is_async", [False, True])
def test_drain_forms_typed_batches_in_which_a_bad_payload_dies_alone(app, yard, is_async):
    sizes = []

    def record(items: Sequence[BatchItem[Visit]]) -> list[Visit | Exception]:
        sizes.append(len(items))
        return [item.payload if item.payload.page else NotRetryable(type="Zero") for item in items]

    async def record_async(items: Sequence[BatchItem[Visit]]) -> list[Visit | Exception]:
        return record(items)

    mourned = []
    mourn = app.task(kind="mourn")(lambda page: mourned.append(page))
    task = app.batch_task(size=4, wait=3600, on_failure=mourn)(record_async if is_async else record)
    App().remote(kind=task.kind)(lambda page: None).add("no number")
    handles = [task.add(Visit(page)) for page in range(7)]
    assert {a.error.type for a in yard.drain(app, allow_dead=True) if a.error} == {"InvalidPayload", "Zero"}
    assert sorted(sizes) == [3, 4]
    assert mourned == [0]
    assert app.results(handles[1:]) == list(map(Visit, range(1, 7)))
    assert (asyncio.run(task(Visit(1))) if is_async else task(Visit(1))) == Visit(1)


def test_a_dict_answers_for_some_items(app, yard):
    answers = {0: Snooze(600), 1: NotRetryable(), 2: "two"}
    task = app.batch_task(kind="some")(lambda items: {i: answers[i.payload] for i in items if i.payload in answers})
    handles = [task.add(n) for n in range(4)]
    yard.drain(app, skip_delays=False, allow_dead=True)
    assert [handle.info().state for handle in handles[:2]] == ["delayed", "dead"]
    assert app.results(handles[2:]) == ["two", None]


def test_mistakes_fail_all_tasks_loudly(app, yard):
    mistakes = {
        "no attribute 'sort'": lambda items: items.sort(),
        "1 results for 2 items": lambda items: [1],
        "not one of its items": lambda items: {item.job.id: 1 for item in items},
        "returned str": lambda items: "ok",
        "returned generator": lambda items: (1 for _ in items),
        "returned coroutine": lambda items: asyncio.sleep(0),
        "cannot have steps": lambda items: items[0].job.steps,
        "use item.job": lambda items: current_job(),
    }
    for number, (message, fn) in enumerate(mistakes.items()):
        task = app.batch_task(kind=f"mistake{number}", max_attempts=1)(fn)
        app.add_many(map(task.prepare, "ab"))
        assert [message in a.error.message for a in yard.drain(app, allow_dead=True)] == [True, True]


def test_wrong_declarations_and_adds_are_refused():
    app = App()
    for options in (
        {"size": 0},
        {"size": 1001},
        {"wait": -1},
        {"at_most_once": True},
        {"batch_size": 5},
        {"retry_singly": 2},
    ):
        with pytest.raises(InvalidArguments):
            app.batch_task(**options)(lambda items: None)

    @app.batch_task
    def bare(visits: list[Visit]): ...

    @app.batch_task
    def record(items: Sequence[BatchItem[Visit]]): ...

    with pytest.raises(TypeError, match="BatchItem"):
        bare.prepare(Visit(1))
    with pytest.raises(InvalidArguments, match="positional"):
        record.prepare(page=1)
    with pytest.raises(InvalidArguments, match="array"):
        record.prepare([Visit(1)])


def test_the_middleware_of_one_task_reaches_neither_others_nor_the_function(app, yard):
    variable = contextvars.ContextVar("task", default=None)
    local = threading.local()
    seen = []

    @app.middleware
    def bind(job):
        variable.set(job)
        local.job = job
        yield
        seen.append(variable.get() is job is current_job())

    task = app.batch_task(kind="look")(lambda items: seen.append((variable.get(), vars(local))))
    app.add_many(map(task.prepare, "ab"))
    yard.drain(app)
    assert seen == [(None, {}), True, True]


@pytest.mark.parametrize("task", [batches.function, batches.coroutine], ids=["function", "coroutine"])
def test_a_worker_with_one_slot_fills_batches_through_cancellations_and_a_crash(yard, tmp_path, eventually, task):
    app = batches.app
    worker = yard.start_worker("batches:app", *batches.FLAGS, cwd=tmp_path)
    assert app.results(app.add_many(map(task.prepare, "......")), 120) == [[3, 1]] * 6

    # One cancelled task does not disturb the call, but all of them stop it.
    cancelled, *others = app.add_many(task.prepare("go") for _ in range(3))
    eventually(lambda: cancelled.info().progress)
    cancelled.cancel()
    eventually(lambda: getattr(others[0].info().progress, "fraction", 0))
    (tmp_path / "go").touch()
    assert app.results(others, 120) == [[3, 1]] * 2
    endless = app.add_many(task.prepare("never") for _ in range(3))
    eventually(lambda: endless[0].info().progress)
    for handle in endless:
        handle.cancel()
    assert batches.brief.add(0).result(120)

    culprit, *others = app.add_many(map(task.prepare, ["crash", ".", "."]))
    assert app.results(others, 120) == [[1, 1]] * 2
    with pytest.raises(TaskFailed, match="WorkerCrashed"):
        culprit.result(120)

    filling = task.add(".")
    eventually(lambda: filling.info().state == "leased")
    worker.terminate()
    assert worker.wait() == 0
    assert filling.info().state == "ready"


def test_a_cancelled_task_leaves_a_filling_batch(yard, tmp_path, eventually):
    task = batches.function
    log = tmp_path / "log"
    with log.open("w") as output:
        yard.start_worker("batches:app", *batches.FLAGS, "--enforce-concurrency", cwd=tmp_path, stderr=output)
    cancelled = task.add("crash")
    eventually(lambda: cancelled.info().state == "leased")
    cancelled.cancel()
    eventually(lambda: cancelled.id in log.read_text())
    batches.brief.add(0).result(120)
    assert batches.app.results([task.add(".") for _ in range(3)], 120) == [[3, 1]] * 3


@pytest.mark.parametrize("in_worker", [False, True])
def test_the_last_retry_runs_singly(yard, tmp_path, in_worker):
    _, *others = batches.app.add_many(map(batches.invert.prepare, [0, 1, 2]))
    if in_worker:
        yard.start_worker("batches:app", *batches.FLAGS, cwd=tmp_path)
    else:
        yard.drain(batches.app, allow_dead=True)
    assert batches.app.results(others, 120) == [1, 0.5]


@pytest.mark.parametrize("task", [batches.slow_function, batches.slow_coroutine], ids=["function", "coroutine"])
def test_an_outcome_does_not_wait_for_the_store_of_another_task(yard, tmp_path, task):
    yard.start_worker("batches:slow", *batches.FLAGS, "--enforce-concurrency", cwd=tmp_path)
    small, writer, reader = batches.slow.add_many(map(task.prepare, ["a", "y", "x" * 2000]))
    assert small.result(120) == 1
    (tmp_path / "readable").touch()
    assert reader.result(120) == 2000
    assert writer.info().state == "leased"
    (tmp_path / "writable").touch()
    assert batches.slow.results(batches.slow.add_many(map(task.prepare, "abc")), 120) == [1, 1, 1]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("answer", "sizes", "states"),
    [
        (ValueError(), [3, 1, 1, 1], ["completed", "dead", "completed"]),
        (NotRetryable(), [3, 1, 1, 1], ["completed", "dead", "completed"]),
        (Snooze(600), [3], ["delayed"] * 3),
        (RetryAfter(600), [3], ["dead"] * 3),
        ("no list", [3], ["dead"] * 3),
    ],
    ids=repr,
)
def test_only_a_call_that_has_failed_is_retried_singly(app, yard, is_async, answer, sizes, states):
    calls = []

    def insert(items):
        calls.append(len(items))
        if all(item.payload for item in items):
            return None
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def insert_async(items):
        return insert(items)

    task = app.batch_task(retry_singly=True, max_attempts=1)(insert_async if is_async else insert)
    handles = app.add_many(map(task.prepare, [1, 0, 2]))
    yard.drain(app, skip_delays=False, allow_dead=True)
    assert (calls, [handle.info().state for handle in handles]) == (sizes, states)


OLDER_SERVER = """
import runpy
from switchyard_sdk._transport._http import Transport
describe = Transport.server_info
def without(*args):
    info = describe(*args)
    info.features.remove("deferred_timeouts")
    return info
Transport.server_info = without
runpy.run_module("switchyard_sdk", run_name="__main__")
"""


def test_a_worker_warns_once_of_what_undoes_a_batch_handler(yard, tmp_path, eventually):
    command = [sys.executable, "-c", OLDER_SERVER, "work", "batches:hasty", *batches.FLAGS]
    log = tmp_path / "log"
    with log.open("w") as output:
        worker = subprocess.Popen(command, cwd=batches.DIRECTORY, env=yard.env, stderr=output)
    try:
        eventually(lambda: "wait of declared from 3600 s to 1 s" in log.read_text())
        assert "tasks of declared have one attempt" in log.read_text()
        assert "of undeclared" not in log.read_text()
        task = batches.undeclared.using(timeout=20, max_attempts=1)
        handles = [task.add(0), task.add(0), batches.split.add(0)]
        assert batches.hasty.results(handles, 120) == [None] * 3
    finally:
        worker.terminate()
        worker.wait()
    assert log.read_text().count("tasks of undeclared have one attempt") == 1
    assert log.read_text().count("wait of undeclared") == 1
    assert "of split" not in log.read_text()


@pytest.mark.parametrize("task", [batches.singly, batches.singly_async], ids=["function", "coroutine"])
def test_a_single_call_that_hangs_holds_up_no_earlier_outcome(yard, tmp_path, eventually, task):
    done, bad, hung, last = batches.app.add_many(map(task.prepare, ["done", "bad", "hang", "last"]))
    yard.start_worker("batches:app", *batches.FLAGS, "--stop-timeout=0", cwd=tmp_path)
    assert done.result(120) == "done"
    eventually(lambda: bad.info().state == "dead")
    assert "a bad row" in bad.info().last_error
    assert [hung.info().state, last.info().state] == ["leased"] * 2


def test_middleware_is_left_in_reverse_order_around_single_calls(app, yard):
    stack = []
    calls = []

    @app.middleware
    def bind(job):
        stack.append(job.id)
        try:
            yield
        finally:
            calls.append(stack.pop() == job.id)

    @app.batch_task(retry_singly=True, max_attempts=1)
    def insert(items):
        calls.append([item.payload for item in items])
        return [1 / item.payload for item in items]

    app.add_many(map(insert.prepare, [1, 0, 2]))
    yard.drain(app, allow_dead=True)
    assert calls == [[1, 0, 2], [1], True, [0], True, [2], True]


@pytest.mark.parametrize("task", [batches.singly, batches.singly_async], ids=["function", "coroutine"])
def test_a_single_call_that_freezes_its_process_is_killed_and_loses_no_earlier_outcome(
    yard, tmp_path, eventually, task
):
    done = batches.app.add_many(map(task.prepare, "abc"))
    frozen = task.using(timeout=1).add("freeze")
    yard.start_worker("batches:app", *batches.FLAGS, cwd=tmp_path)
    assert batches.app.results(done, 120) == list("abc")
    eventually(lambda: frozen.info().state == "dead")


def test_a_large_result_is_stored_before_the_next_single_call(yard, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "readable").touch()
    done, _ = batches.slow.add_many(map(batches.large_singly.prepare, ["x", "freeze"]))
    yard.start_worker("batches:slow", *batches.FLAGS, "--stop-timeout=0", cwd=tmp_path)
    assert done.result(120) == "x" * 2000
