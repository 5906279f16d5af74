"""Messages, continuations, the options of steps, and the matching of children."""

import asyncio
import dataclasses
import pickle
import sys
import threading
import urllib.error

import pydantic
import pytest
from test_steps import Point, failure, point, start, verdicts

from switchyard_sdk import App, NotRetryable, RetryAfter, ServerError, StepFailed, _wire, current_job
from switchyard_sdk._transport._http import Transport
from switchyard_sdk.steps import _digests, _failures
from switchyard_sdk.worker import reports


def test_each_message_is_read_once_through_continuations(app, yard):
    keys = []

    @app.task(headers={"from": "default"})
    def chat(heard: list[Point]) -> list[Point]:
        steps = current_job().steps
        assert current_job().headers == {"from": "ann"}
        message = steps.next_message("turn", {"at": Point, "bye": None})
        steps.run("answer", keys.append, steps.key("answer"))
        return heard if message.name == "bye" else steps.continue_as_new([*heard, message.value])

    handle = chat.using(headers={"from": "ann"}).add([])
    sent = [handle.send("at", Point(x), id=x) for x in (0, 0, 2)]
    assert [(one.already_sent, one.unread) for one in sent] == [(False, 1), (True, 1), (False, 2)]
    yard.drain(restart_after_steps=True)
    last = asyncio.run(handle.send_async("bye"))
    yard.drain()
    assert (last.state, last.received, handle.result(0), len(set(keys))) == ("held", True, [Point(0), Point(2)], 3)
    with pytest.raises(ServerError, match="TASK_ALREADY_COMPLETED"):
        handle.send("at")


def test_the_losers_of_first_keep_no_message(app, yard):
    def body(steps):
        winner = steps.first(steps.waits.receive("go"), steps.waits.next_message("loser", "m"))
        return repr((winner, steps.next_message("again", "m", int).value, steps.next_message("none", "m", timeout=60)))

    handle = start(app, body)
    yard.drain()
    handle.signal("go", 1)
    handle.send("m", 2)
    yard.drain(time_out_waits=True)
    assert handle.result(0) == "(('go', 1), 2, None)"


def test_bad_arguments_of_the_calls_make_the_task_dead(app, yard):
    bodies = {
        "steps.waits": lambda steps: steps.first(lambda: steps.sleep("x", 1)),
        "nothing": lambda steps: steps.first(),
        "max_attempts": lambda steps: steps.using(max_attempts=0),
        "continue_as_new": lambda steps: steps.continue_as_new(surplus=1),
        "at least one": lambda steps: steps.next_message("x", []),
    }
    handles = {problem: start(app, body) for problem, body in bodies.items()}
    assert set(verdicts(yard.drain(allow_dead=True))) == {"dead"}
    assert [problem for problem, handle in handles.items() if problem not in failure(handle).message] == []


class Declined(NotRetryable):
    pass


@dataclasses.dataclass
class Odd(KeyError):
    code: int
    message = property(lambda self: self.code)

    def __init_subclass__(cls):
        raise AssertionError("code of the class has run")


@pytest.mark.parametrize(
    ("error", "calls"),
    [
        (ConnectionResetError(104, "reset"), 3),
        (Declined("no", type="Card", details=[1]), 1),
        (Odd(7), 3),
        (RetryAfter(60), 3),
        (urllib.error.HTTPError("url", 503, "busy", None, None), 3),
        (UnicodeDecodeError("utf-8", b"x", 0, 1, "bad"), 3),
    ],
    ids=lambda value: type(value).__name__,
)
def test_except_sees_only_the_last_failure_of_a_step_with_attempts(app, yard, error, calls):
    ran = []
    caught = []

    def ship():
        ran.append("ship")
        raise error

    def body(steps):
        try:
            steps.using(max_attempts=3).run("ship", ship)
        except type(error) as last:
            caught.append(pickle.loads(pickle.dumps(last)).details)
            steps.run("refund", ran.append, "refund")
            steps.sleep("nap", 3600)
            raise

    handle = start(app, body, max_attempts=1)
    yard.drain(allow_dead=True)
    assert ran == ["ship"] * calls + ["refund"]
    assert [*caught, failure(handle).details] == [getattr(error, "details", None)] * 3
    assert failure(handle).message.startswith('step "ship"')


def test_a_failure_matches_the_bases_of_a_class_that_is_not_imported():
    details = _wire.Value(text='{"pythonClasses": ["this.Error", "ConnectionError", "SystemExit"]}')
    error = _failures.matching(App(), _wire.Step("x", error=_wire.ErrorParts("this.Error", details=details)))
    assert (isinstance(error, OSError), isinstance(error, SystemExit), "this" in sys.modules) == (True, False, False)


def test_the_timeout_of_a_step_stops_functions_and_coroutines(app, yard):
    stopped = threading.Semaphore(0)

    def hang():
        try:
            current_job().sleep(6000)
        finally:
            stopped.release()

    def function(steps):
        with pytest.raises(TimeoutError) as caught:
            steps.using(timeout=0.02).run("x", hang)
        return caught.value.type

    async def coroutine(steps):
        for name, fn in ("plain", hang), ("async", asyncio.Event().wait):
            with pytest.raises(StepFailed) as caught:
                await steps.using(timeout=0.02).run_async(name, fn)
        return caught.value.type

    handles = [start(app, body, max_attempts=2) for body in (function, coroutine)]
    yard.drain()
    assert [handle.result(0) for handle in handles] == ["Timeout"] * 2
    assert all(stopped.acquire(timeout=120) for _ in range(4))


def test_children_that_have_changed_go_by_position_with_a_warning(app, yard, caplog):
    child = app.task(point)
    lists = [[3, 9, 1], [1, 2, 3]]
    handle = start(app, lambda steps: [p.x for p in steps.gather("all", map(child.prepare, lists.pop()))])
    yard.drain()
    assert handle.result(0) == [3, 2, 1]
    assert 'step "all": the kind or arguments of 1 of its children' in caplog.text


class Tagged(pydantic.BaseModel):
    tags: set[int] = pydantic.Field(alias="Tags")


def test_a_digest_ignores_the_order_of_sets_and_maps_but_not_of_lists():
    @App().task
    def child(model: Tagged, groups: dict[int, set[int]], items: list[int]):
        pass

    def digest(numbers, items):
        return _digests.digest(child.prepare(Tagged(Tags=numbers), dict.fromkeys(numbers, set(numbers)), items))  # noqa: RUF024

    assert digest([0, 8], [1, 2]) == digest([8, 0], [1, 2]) != digest([0, 8], [2, 1])


def test_a_value_that_cannot_be_recorded_is_noted(app, yard):
    bodies = [lambda steps: steps.run("x", lambda: object()), lambda steps: steps.run("x", lambda: "x" * (2 << 20))]
    handles = [start(app, body) for body in bodies]
    yard.drain(allow_dead=True)
    assert [handle.info().run.unrecorded_step for handle in handles] == ["x", "x"]


def hide(monkeypatch, *features):
    server_info = Transport.server_info

    def without(*args):
        info = server_info(*args)
        info.features = [name for name in info.features if name not in features]
        return info

    monkeypatch.setattr(Transport, "server_info", without)


@pytest.mark.parametrize(("feature", "options"), [("steps", {}), ("parallel_waits", {"max_attempts": 2})])
def test_no_function_runs_without_the_feature_to_record_it(app, yard, monkeypatch, feature, options):
    hide(monkeypatch, feature, "parallel_waits")
    ran = []
    handle = start(app, lambda steps: steps.using(**options).run("x", ran.append, 1), max_attempts=2)
    assert (verdicts(yard.drain(allow_dead=True)), ran) == (["failed", "dead"], [])
    assert feature in failure(handle).message


@pytest.mark.parametrize("hidden", [(), ("failed_steps",)])
def test_a_failure_names_its_step_only_to_a_server_that_takes_it(app, yard, monkeypatch, hidden):
    hide(monkeypatch, *hidden)
    sent = []
    body = reports.body
    monkeypatch.setattr(reports, "body", lambda ended: sent.append(body(ended)) or sent[-1])
    start(app, lambda steps: steps.run("x", lambda: 1 / 0), max_attempts=1)
    yard.drain(allow_dead=True)
    assert (b'"failedStep":"x"' in sent[-1]) == (not hidden)


def test_waits_take_turns_until_the_server_is_upgraded(app, yard, monkeypatch):
    async def body(steps):
        return await asyncio.gather(*map(steps.receive_async, "abc"))

    hide(monkeypatch, "parallel_waits")
    handle = start(app, body)
    yard.drain()
    assert [step.name for step in handle.steps()] == ["a"]
    monkeypatch.undo()
    for name in "abc":
        handle.signal(name, name)
        yard.drain()
    assert handle.result(0) == ["a", "b", "c"]


def test_a_log_tells_the_attempts_of_a_step_apart(app, yard):
    handle = start(app, lambda steps: steps.using(max_attempts=2).run("x", lambda: current_job().log("hi") or 1 / 0))
    yard.drain(allow_dead=True, task_logs=True)
    assert [(line.run > 0, line.step_attempt) for line in handle.log()] == [(True, 1), (True, 2)]


def test_children_can_inherit_the_priority(app, yard):
    child = app.task(kind="child")(lambda: current_job().priority)
    handle = start(app, lambda steps: steps.gather("x", [child.prepare()]), priority=1, children_inherit=True)
    yard.drain()
    assert handle.result(0) == [1]


def test_a_direct_call_retries_races_and_continues():
    app = App(strict=True)
    divisors = [1, 0] * 4

    @app.task
    def count(n):
        steps = current_job().steps
        steps.using(max_attempts=2).run("flaky", lambda: 1 / divisors.pop())
        name, _ = steps.first(steps.waits.next_message("m", "m"), steps.waits.sleep("nap", 60))
        return name if n == 0 else steps.continue_as_new(n - 1)

    parent = app.task(kind="parent")(lambda: current_job().steps.gather("x", [count.prepare(1)]))
    assert (count(1), parent(), divisors) == ("nap", ["nap"], [])
