import asyncio
import base64
import contextlib
import dataclasses
import json
import os
import pickle
import re
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from switchyard_sdk import (
    App,
    BatchError,
    InvalidArguments,
    NotRetryable,
    Options,
    QueueSettings,
    ResultUnavailable,
    Retry,
    RetryAfter,
    ServerError,
    Snooze,
    TaskFailed,
    Unique,
    current_job,
)

PROTO = Path(__file__).parents[3] / "proto/switchyard/v1"


@pytest.fixture
def double(app):
    @app.task
    def double(n: int) -> int:
        return 2 * n

    return double


def fields_of(file, message):
    body = re.search(rf"^message {message} {{(.*?)^}}", (PROTO / file).read_text(), re.S | re.M)[1]
    return set(re.findall(r"(\w+) = \d+;", body))


def test_options_cover_the_protocol():
    unset = {"kind", "payload", "payload_format", "json_bytes", "batch", "journal", "relayed"}
    assert fields_of("task.proto", "TaskSpec") - unset <= set(Options.__annotations__)
    assert fields_of("queue.proto", "QueueConfig") == set(QueueSettings.__annotations__) - {"fairness_rate_limit"}


def test_options_reach_the_server(app, double):
    at, id = datetime.now(UTC) + timedelta(hours=1), uuid.uuid4()
    task = double.using(queue="other", id=id, run_at=at, max_attempts=2, priority=1, key="a/b &c", headers={"a": "1"})
    task = task.using(headers={"b": "2"}, priority=None, retry=Retry(5, 60, 3, 0), timeout=timedelta(minutes=1))
    task = task.using(time_to_live=7200, lease_time=9.5, fairness_key="f", fairness_weight=2, keep_result=1)
    info = task.add(1).info()
    assert (info.id, info.queue, info.state, info.run_at) == (str(id), "other", "delayed", at)
    assert (info.max_attempts, info.priority, info.key) == (2, 3, "a/b &c")
    assert (info.headers, info.decode()) == ({"a": "1", "b": "2"}, {"n": 1})
    assert task.add(1).already_added
    assert double.fields == {}


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"run_at": datetime(2030, 1, 1)}, "no zone"),  # noqa: DTZ001
        ({"delay": "5m"}, "`delay`: expected int or float or timedelta"),
        ({"delay": float("inf")}, "finite"),
        ({"id": "order-7"}, "`id`"),
        ({"headers": {"a": 1}}, "`headers`"),
        ({"after": ["an-id"]}, "expected Handle"),
        ({"max_attempts": 0}, "1 means no retries"),
        ({"timeout": 0}, "above 0"),
        ({"priority": 9}, "from 1"),
        ({"queue": "a/b"}, "not the name of a queue"),
        ({"priorty": 1}, "use `priority`"),
        ({"unique": Unique("u", mode="last")}, "expected one of"),
    ],
)
def test_a_wrong_option_is_named(options, problem):
    with pytest.raises(InvalidArguments, match=problem):
        App().task(lambda: None).using(**options)


def test_a_merged_add_gives_the_other_task(yard, double):
    first = double.using(unique="u").add(1)
    second = double.using(unique=Unique("u", "replace")).add(2)
    yard.drain()
    assert (second.merged, second.id, first.result()) == (True, first.id, 4)


def test_the_warning_about_an_add_is_returned_and_logged_once(yard, double, caplog):
    assert double.using(unique="u", delay=3600).add(1).warning == ""
    for n in range(2):
        assert "was ignored" in double.using(unique=Unique("u", "run_again"), time_to_live=60).add(n).warning
    assert caplog.text.count("was ignored") == 1


def test_the_warning_about_a_schedule_is_logged(app, yard, double, caplog):
    app.schedule("hourly", double.prepare(1), every=3600, missed="all", overlap="skip")
    yard.put_schedules(app)
    assert "all but one" in caplog.text


def test_handlers_choose_what_happens_next(app, yard):
    script = [Snooze(3600), ValueError("odd"), RetryAfter(600, "later"), NotRetryable("no", type="Card", details=[51])]

    @app.task
    def task():
        raise script.pop(0)

    handle = task.add()
    attempts = [(a.job.attempt, a.verdict, a.delay) for a in yard.drain(allow_dead=True)]
    assert attempts == [(1, "released", 3600), (1, "failed", None), (2, "failed", 600), (3, "dead", None)]
    assert [a.error_type for a in handle.info().attempts] == ["ValueError", "RetryAfter", "Card"]
    with pytest.raises(TaskFailed) as raised:
        handle.result()
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.state, error.type, error.message, error.details) == ("dead", "Card", "no", [51])
    assert "raise script.pop(0)" in error.stack


def test_drain_fails_when_a_task_dies(app, yard):
    app.task(max_attempts=2)(lambda: 1 / 0).add()
    with pytest.raises(AssertionError, match="ZeroDivisionError"):
        yard.drain()


def test_drain_can_leave_delays_to_the_test(yard, double):
    double.using(delay=timedelta(days=1)).add(1)
    assert yard.drain(skip_delays=False) == []
    yard.advance(timedelta(days=1))
    assert len(yard.drain(skip_delays=False)) == 1
    assert [added.args for added in yard.added(double)] == [{"n": 1}]


def test_the_next_attempt_resumes_from_the_checkpoint(app, yard):
    @dataclasses.dataclass
    class Place:
        row: int

    @app.task
    async def task() -> int:
        job = current_job()
        place = job.checkpoint(Place) or Place(0)
        job.progress(place.row / 2, "rows")
        await job.save_checkpoint_async(Place(place.row + 1))
        if place.row < 2:
            raise OSError
        return place.row

    handle = task.add()
    assert [a.progress[0].fraction for a in yard.drain()] == [0, 0.5, 1]
    assert handle.result() == 2


def test_a_wait_says_why_it_has_no_result(yard, double):
    waiting, cancelled = double.using(delay=1e6).add(1), double.add(1)
    assert [cancelled.cancel(), cancelled.cancel()] == [True, True]
    with pytest.raises(TimeoutError, match="still delayed"):
        waiting.result(0.01)
    with pytest.raises(TimeoutError, match="still delayed"):
        asyncio.run(waiting.result_async(0.01))
    with pytest.raises(TaskFailed, match="is cancelled"):
        cancelled.result()
    with pytest.raises(ServerError, match="TASK_NOT_FOUND"):
        double.handle(uuid.uuid4()).result()
    brief = double.using(keep_result=1, keep_completed=3600).add(1)
    yard.drain(skip_delays=False)
    yard.advance(120)
    assert not brief.cancel()
    with pytest.raises(ResultUnavailable, match="expired"):
        brief.result()
    again = brief.rerun()
    waiting.reschedule()
    yard.drain(skip_delays=False)
    assert (again.id != brief.id, waiting.result()) == (True, 2)


def test_dependents_read_their_parents_across_queues(app, yard, double):
    @app.task(queue="sums")
    def total() -> int:
        return sum(app.results(current_job().parents))

    first, parts = total.prepare(), [double.prepare(n) for n in range(5)]
    last = total.using(after=[part.handle for part in parts]).prepare()
    app.add_many([first, *parts, last])
    yard.drain()
    assert app.results([first.handle, last.handle]) == [0, 20]


@pytest.mark.parametrize("members", [0, 3, 1001])
def test_the_final_task_of_a_batch_has_all_results_or_an_error(app, yard, members):
    @app.task(queue="sums")
    def total() -> int:
        return sum(app.results(current_job().parents))

    yard.start_worker("workers:app")
    double = app.remote(kind="double")(lambda n: ...)
    parts = [double.prepare(n) for n in range(members)]
    final = app.add_batch(parts, then=total.prepare())
    app.results(part.handle for part in parts)
    [attempt] = yard.drain(app, allow_dead=True)
    if members > 1000:
        assert "a batch passes no results" in attempt.error.message
    else:
        assert final.result() == members * (members - 1)


def test_results_outlast_the_delays_that_drain_skips(app, yard, double):
    handles = [double.add(1), app.task(lambda: None).add(), double.using(delay=timedelta(days=30)).add(2)]
    yard.drain()
    assert app.results(handles) == [2, None, 4]


def test_drain_gives_up_on_a_task_that_never_ends(app, yard):
    @app.task
    def patient():
        raise Snooze(60)

    patient.add()
    with pytest.raises(AssertionError, match="patient has run 100 times"):
        yard.drain()


def test_schedules_fire_when_the_test_says_so(app, yard, double):
    app.schedule("hourly", double.prepare(1), every=3600)
    yard.put_schedules(app)
    yard.advance(3601)
    assert [attempt.job.fire_time is not None for attempt in yard.drain(app)] == [True]


def test_middleware_cannot_swallow_a_failure(app, yard):
    @app.middleware
    def quiet(job):
        with contextlib.suppress(ZeroDivisionError):
            yield

    app.task(max_attempts=1)(lambda: 1 / 0).add()
    assert [attempt.error.type for attempt in yard.drain(allow_dead=True)] == ["ZeroDivisionError"]


def test_an_open_batch_waits_until_it_is_closed(yard, double):
    final = double.using(batch_size=-1).add(0)
    double.using(member_of=final).add(1)
    assert (len(yard.drain()), final.info().state) == (1, "held")
    final.close_batch(1)
    assert len(yard.drain()) == 1


def test_add_many_adds_the_others_when_some_are_refused(app, double):
    huge = app.remote(kind="huge")(lambda text: None).prepare("x" * (30 << 20))
    with pytest.raises(BatchError) as raised:
        app.add_many(
            [*map(double.prepare, range(2500)), huge, double.using(key="k" * 999).prepare(0), double.prepare(0)]
        )
    reasons = [getattr(r, "reason", None) for r in raised.value.results[-4:]]
    assert reasons == [None, "REQUEST_TOO_LARGE", "INVALID_KEY", None]
    assert app.queues.describe("default").counts.ready == 2501


def test_threads_that_share_a_request_get_their_own_answers(app, double):
    def add(n):
        try:
            return double.using(key="k" * (n % 2 * 999)).add(n).info().decode()["n"]
        except ServerError as error:
            return error.reason

    with ThreadPoolExecutor(16) as pool:
        assert list(pool.map(add, range(200))) == ["INVALID_KEY" if n % 2 else n for n in range(200)]


def test_thousands_of_coroutines_wait_in_few_threads(app, yard):
    double = app.remote(kind="double")(lambda n: None)

    async def main():
        waits = [
            asyncio.create_task(h.result_async()) for h in await asyncio.gather(*map(double.add_async, range(2500)))
        ]
        await asyncio.sleep(0)
        assert threading.active_count() < 100
        yard.start_worker("workers:app")
        return await asyncio.gather(*waits)

    assert asyncio.run(main()) == [2 * n for n in range(2500)]


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_fork_uses_connections_and_threads_of_its_own(app, double):
    asyncio.run(double.add_async(0))
    children = []
    for _ in range(3):
        if (pid := os.fork()) == 0:
            try:
                os._exit(any(asyncio.run(double.add_async(n)).info().decode() != {"n": n} for n in range(20)))
            finally:
                os._exit(2)
        children.append(pid)
    assert [os.waitpid(pid, 0)[1] for pid in children] == [0, 0, 0]
    assert app.queues.describe("default").counts.ready == 61


def test_middleware_and_resources_wrap_functions_and_coroutines(app, yard):
    events = []

    @app.add_middleware
    def tag(prepared):
        prepared.headers["tenant"] = "ann"
        yield

    @app.middleware
    def record(job):
        events.append(job.headers["tenant"])
        try:
            yield
        except KeyError as error:
            raise NotRetryable from error

    @app.resource
    def database():
        yield "open"
        events.append("closed")

    @app.resource
    async def session():
        yield "session"

    @app.task
    async def lookup():
        return {}[database() + session()]

    for drain in (yard.drain, lambda **options: asyncio.run(yard.drain_async(**options))):
        events.clear()
        app.add_many([lookup.prepare()])
        [attempt] = drain(allow_dead=True)
        assert (attempt.error.type, attempt.error.message, events) == ("KeyError", "'opensession'", ["ann", "closed"])


def test_a_search_says_how_many_payloads_it_could_not_read(app, caplog):
    send = app.task(queue="mail", kind="send")(lambda to: None)
    send.add("ibm")
    sealed = ["$switchyard", {"codecs": ["aes-gcm"], "data": "IBMA"}]
    payload = base64.b64encode(json.dumps(sealed).encode()).decode()
    app.queues._call("POST", "mail", "/tasks:add", {"tasks": [{"kind": "send", "payload": payload}] * 2})
    counts = []
    assert len(list(app.queues.tasks("mail", payload_contains="ibm", on_unreadable=counts.append))) == 1
    assert (counts, caplog.text) == ([2], "")
    assert len(list(app.queues.tasks("mail", payload_contains="ibm"))) == 1
    assert "could not read 2 encrypted, offloaded or unrestored values in mail" in caplog.text


def test_a_search_claims_no_count_if_a_page_has_none(app, monkeypatch):
    pages = iter([{"unreadablePayloads": "2", "nextPageToken": "next"}, {}])
    monkeypatch.setattr(app.client.transport, "json", lambda *_: next(pages))
    counts = []
    assert list(app.queues.tasks("mail", payload_contains="ibm", on_unreadable=counts.append)) == []
    assert counts == [None]


def test_queues_can_be_managed(app, yard):
    queues = app.queues
    queues.create("mail", max_attempts=1, timeout=60, retry=Retry(0), key_overrides=[{"key": "a", "concurrency": 2}])
    queues.create("mail", rate_limit=500, timeout=None)
    config = queues.describe("mail").details["queue"]["config"]
    assert (config["maxAttempts"], config["rateLimit"], config.get("timeout")) == (1, 500, None)
    fail = app.task(queue="mail", kind="fail")(lambda to: 1 / 0)
    fail.add("ann")
    yard.drain(allow_dead=True)
    assert [t.decode() for t in queues.tasks("mail", states="dead", payload_contains="ann")] == [{"to": "ann"}]
    queues.pause("mail")
    assert (queues.redrive("mail"), yard.drain()) == (1, [])
    assert [(q.name, q.paused, q.counts.ready) for q in queues.list()] == [("mail", True, 1)]
    queues.resume("mail")
    assert (queues.explain("mail")["ready"], queues.purge("mail")) == ("1", 1)
    queues.delete("mail")
    assert list(queues.list()) == []
