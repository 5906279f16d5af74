import asyncio
import contextvars
import json
from decimal import Decimal

import pytest

from switchyard_sdk import App, InvalidArguments, NotRetryable, SwitchyardError, _strict, current_job


@pytest.fixture(params=[False, True], ids=["lenient", "strict"])
def either(request, yard, caplog):
    """An app in either mode. Only the lenient one must warn."""
    _strict.warn.cache_clear()
    yield App("shop", strict=request.param)
    assert any("strict=True" in r.getMessage() for r in caplog.get_records("call")) != request.param


def test_an_unknown_argument_waits_for_a_newer_worker(either, yard):
    either.task(kind="refund")(lambda order: None)
    App().remote(kind="refund")(lambda order, cents: None).add(7, 500)
    assert yard.drain(either, skip_delays=False)[0].verdict == ("failed" if either.strict else "completed")


def test_parents_results_have_their_declared_types(either, yard):
    @either.task
    def bid(amount: Decimal) -> Decimal:
        return amount

    @either.task
    def gather() -> str:
        assert current_job().headers == {}
        return repr(either.results(current_job().parents))

    first = bid.add(Decimal("9.50"))
    final = gather.using(after=iter([first, first, either.task(lambda: "1").add()])).add()
    yard.drain(either)
    assert final.result() == repr([Decimal("9.50") if either.strict else "9.50", "1"])


def test_an_app_leaves_the_namesake_of_its_task_to_another_app(either, yard):
    billing = App("billing")
    either.task(lambda: "shop")
    handle = billing.task(lambda: "billing").add()
    yard.drain(either)
    yard.drain(billing, either)
    assert handle.result() == ("billing" if either.strict else "shop")


def test_drain_lets_results_expire(either, yard):
    old = either.task(lambda: 1).add()

    @either.task(delay=7200)
    def read() -> bool:
        try:
            return old.result() == 1
        except SwitchyardError:
            return False

    handle = read.add()
    yard.drain(either)
    assert handle.result() != either.strict


@pytest.mark.parametrize("pool", ["async", "thread"])
def test_drain_applies_timeouts(yard, pool):
    async def sleep():
        await asyncio.sleep(3600)

    app = App(strict=True)
    app.task(timeout=0.05, max_attempts=1)(sleep if pool == "async" else lambda: current_job().sleep(3600)).add()
    assert [(a.verdict, a.error.type) for a in yard.drain(app, allow_dead=True)] == [("dead", "Timeout")]


@pytest.mark.parametrize("strict", [False, True])
def test_drain_hides_the_context_of_the_test(yard, strict):
    (user := contextvars.ContextVar("user")).set("import")
    app = App(strict=strict)
    handle = app.task(lambda: user.get()).add()
    user.set("test")
    yard.drain(app)
    assert handle.result() == ("import" if strict else "test")


def test_purge_keeps_dead_letters(either, yard):
    either.queues.create("letters")
    either.queues.create("default", dead_letter_queue="letters", max_attempts=1)
    either.task(lambda: 1 / 0).add()
    assert len(yard.drain(either, allow_dead=True)) == 1
    assert either.queues.purge("letters") == (0 if either.strict else 1)


def test_drain_fails_once_for_a_task_that_has_died_of_its_parent(app, yard):
    task = app.task(lambda: None)
    task.using(after=(parent := task.add())).add()
    parent.cancel()
    with pytest.raises(AssertionError, match="dependency failed"):
        yard.drain(app)
    assert yard.drain(app) == []


def test_drain_skips_the_waits_of_a_rate_limit(app, yard):
    app.queues.create("default", rate_limit=0.01, rate_burst=1, fairness_rate_limit=0.1)
    task = app.task(lambda: None)
    app.add_many(task.prepare() for _ in range(3))
    assert len(yard.drain(app)) == 3


def test_a_failure_handler_gets_the_arguments_that_it_names_and_the_error(yard):
    app, seen = App(strict=True), []

    @app.task(queue="failures")
    def refund(amount: Decimal):
        seen.append((amount, current_job().failed))

    @app.task(on_failure=refund)
    def charge(amount: Decimal, card: str):
        raise NotRetryable("no funds", type="Declined", details={"code": 51})

    handle = charge.add(Decimal("9.50"), "visa")
    yard.drain(app, allow_dead=True)
    [(amount, failed)] = seen
    assert (amount, failed.id, failed.type, failed.details) == (Decimal("9.50"), handle.id, "Declined", {"code": 51})
    assert json.loads(json.dumps(dict(handle.info())))["args"] == failed.args == {"amount": "9.50", "card": "visa"}
    with pytest.raises(InvalidArguments, match="`card` needs a default"):
        refund.using(on_failure=charge)
