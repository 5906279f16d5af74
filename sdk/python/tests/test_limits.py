"""Limits that queues share."""

import asyncio
import itertools

import provider
import pytest

from switchyard_sdk import App, HoldLimit, InvalidArguments, ServerError, ServerTooOld, current_job
from switchyard_sdk._transport._http import Transport


@pytest.fixture
def slow(app):
    """Its limit lets 10,000 tokens through at once, and then about 6 in a second."""
    app.limits.put("provider", tokens="600k/d")
    app.queues.create("default", limit="provider")
    return app


def verdicts(attempts):
    return [(attempt.verdict, attempt.job.attempt) for attempt in attempts]


def test_a_limit_is_put_read_and_deleted(app):
    app.limits.put("provider", requests=["20/s", "1.5M/d"], tokens="600k/10m", concurrency=0, breaker=True)
    app.queues.create("chat", limit="provider")
    app.queues.create("alone", breaker=True)
    [limit] = asyncio.run(app.limits.list_async())
    rates = {(rate.name, rate.amount, rate.per) for rate in limit.rates}
    assert rates == {("requests", 20, 1), ("requests", 1_500_000, 86400), ("tokens", 600_000, 600)}
    assert (limit.concurrency, limit.breaker, limit.queues) == (0, "passing", ["chat"])
    with pytest.raises(ServerError, match="LIMIT_IN_USE"):
        app.limits.delete("provider")
    app.limits.delete("provider", force=True)
    with pytest.raises(ServerError, match="LIMIT_NOT_FOUND"):
        app.limits.get("provider")


def test_mistakes_are_refused_before_anything_is_sent():
    app = App()
    for settings in {}, {"requests": 1200}, {"concurency": 5}, {"tokens": "600m/m"}, {"tokens": "1/M"}, {"x": []}:
        with pytest.raises(InvalidArguments):
            app.limits.put("provider", **settings)
    for cost in 2000, {"tokens": -1}, {"tokens": "2k"}, {"tokens": None}, {"tokens": float("nan")}:
        with pytest.raises(InvalidArguments, match="cost"):
            app.task(cost=cost)(lambda: None)
    with pytest.raises(InvalidArguments, match="retry_singly"):
        app.batch_task(one_request=True, retry_singly=True)(lambda items: None)


def test_tasks_and_children_have_costs_that_handlers_correct(yard, slow, eventually):
    @slow.task(cost={"tokens": 2000}, keep_completed=10**6)
    def chat() -> None:
        current_job().correct_cost(tokens=1200)
        with pytest.raises(ServerError, match="INVALID_COST"):
            current_job().take_cost(token=1)

    @slow.task
    def parent() -> str:
        return current_job().steps.add("child", chat.using(cost={"tokens": 7}).prepare()).id

    handle, started = chat.add(), parent.add()
    with pytest.raises(ServerError, match="INVALID_COST"):
        chat.using(cost={"token": 1}).add()
    yard.drain(slow)
    assert handle.info().cost == {"tokens": 2000}
    assert chat.handle(started.result()).info().cost == {"tokens": 7}
    eventually(lambda: slow.limits.get("provider").rates[0].used == 1200 + 1200 + 1)


def test_drain_runs_a_task_for_which_the_limit_has_to_save_up(yard, app):
    app.limits.put("provider", tokens="600/3s")
    app.queues.create("default", limit="provider")
    app.task(kind="dear", cost={"tokens": 500})(lambda: None).add()
    assert verdicts(yard.drain(app)) == [("completed", 1)]


def test_a_refused_cost_releases_the_task_whatever_its_handler_does(yard, slow):
    calls = []

    def call(reaction):
        try:
            current_job().take_cost(tokens=6000)
        except BaseException:
            if reaction == "raise":
                raise ValueError from None
            return "refused"
        return "called"

    @slow.task(max_attempts=1)
    def plain(reaction: str) -> str:
        return call(reaction)

    @slow.task(max_attempts=1)
    def stepping(reaction: str) -> str:
        steps = current_job().steps
        steps.run("before", calls.append, reaction)
        try:
            return steps.run("call", call, reaction)
        except BaseException:
            return "caught"

    @slow.task(max_attempts=1)
    async def parallel(reaction: str) -> str:
        job = current_job()

        async def call_async() -> str:
            async with asyncio.TaskGroup() as group:
                group.create_task(job.take_cost_async(tokens=6000))
            return "called"

        both = job.steps.run_async("call", call_async), job.steps.run_async("other", calls.append, "other")
        return (await asyncio.gather(*both, return_exceptions=True))[0]

    @slow.batch_task(max_attempts=1)
    def batch(items):
        try:
            items[0].job.take_cost(tokens=6000)
        except BaseException:
            raise ValueError from None
        return ["called"]

    spend = slow.task(kind="spend", cost={"tokens": 9000})(lambda: None)
    for task, reaction in *itertools.product((plain, stepping), ("return", "raise")), (parallel, ""), (batch, ""):
        spend.add()
        yard.drain(slow, skip_delays=False)
        handle = task.add(reaction)
        assert verdicts(yard.drain(slow, skip_delays=False)) == [("released", 1)]
        yard.advance(3600)
        assert verdicts(yard.drain(slow)) == [("completed", 1)]
        yard.advance(3600)
        assert handle.result() == "called"
    assert calls == ["return", "raise", "other"]


def test_a_handler_holds_the_limit_until_it_is_resumed(yard, app):
    app.limits.declare("provider", requests="1000/s")
    app.queues.create("default", limit="provider")

    @app.task
    def refused() -> None:
        raise HoldLimit("3600")

    refused.add()
    assert verdicts(yard.drain(app, skip_delays=False)) == [("released", 1)]
    assert app.limits.get("provider").held_until
    assert app.limits.resume("provider")
    assert not app.limits.get("provider").held_until


def test_without_a_limit_costs_warn_once_and_direct_calls_take_none(yard, caplog):
    app = App(strict=True)

    @app.task(queue="unlimited")
    def call() -> None:
        current_job().take_cost(tokens=1)
        current_job().take_cost({"tokens": 2})

    call()
    call.add()
    yard.drain(app)
    assert sum("queue unlimited" in record.message for record in caplog.records) == 1


def test_a_batch_that_is_one_request_stays_whole_and_waits_for_no_more(yard):
    provider.app.queues.create("embed", limit="provider", partitions=1)
    drained = provider.app.add_many(provider.embed.prepare(n) for n in range(6))
    yard.drain(provider.app)
    assert provider.app.results(drained) == [4, 4, 4, 4, 2, 2]

    handles = provider.app.add_many(provider.embed.prepare(n) for n in range(10))
    provider.app.limits.delete("provider", force=True)  # The worker puts it again.
    yard.start_worker("provider:app", "--processes", "1", "--threads", "1")
    assert sorted(provider.app.results(handles)) == [2, 2, *[4] * 8]


def test_an_older_server_is_named_as_the_problem(app, monkeypatch):
    exchange = Transport._exchange

    def older(self, at, method, path, body, *rest):
        if "/limits" in path or b'"cost"' in (body or b"") or b'"limit"' in (body or b""):
            raise ServerError("INVALID_REQUEST", "unknown field")
        return exchange(self, at, method, path, body, *rest).replace(b'"limits",', b"").replace(b',"limits"]', b"]")

    monkeypatch.setattr(Transport, "_exchange", older)
    task = app.task(kind="chat", cost={"tokens": 1})(lambda: None)
    for call in task.add, app.limits.list, lambda: app.queues.create("chat", limit="provider"):
        with pytest.raises(ServerTooOld, match=r"\(limits\)"):
            call()
