import asyncio

import pytest

from switchyard_sdk import InvalidArguments, ServerError, current_job


def test_a_task_is_signalled_awaited_and_cancelled_by_its_unique_value(app, yard):
    @app.task(keep_completed=86400)
    def order() -> str:
        return current_job().steps.receive("paid", timeout=60)

    first = order.using(unique="order 17&x=é").add()
    order.using(unique="order-18").add()
    order.find("order 17&x=é").signal("paid", "by card")
    assert order.find("order-18").cancel()
    yard.drain()
    assert order.find("order 17&x=é").result() == "by card"
    assert asyncio.run(order.find_async("order-18")).info().state == "cancelled"
    second = order.using(unique="order 17&x=é").add()
    assert app.find(order.queue, "order 17&x=é").id == second.id != first.id


def test_find_never_returns_the_task_of_another_key_or_kind(app, yard):
    @app.task(keep_completed=86400)
    def charge(): ...

    @app.task(keep_completed=86400)
    def ship(): ...

    charged = charge.using(unique="17", key="ann").add()
    for miss in (lambda: charge.find("17"), lambda: charge.find("17", key="bob"), lambda: ship.find("17", key="ann")):
        with pytest.raises(ServerError, match="TASK_NOT_FOUND"):
            miss()
    yard.drain()
    assert charge.using(key="ann").find("17").id == charged.id
    shipped = ship.using(unique="17", key="ann").add()
    yard.drain()
    with pytest.raises(ServerError, match="TASK_NOT_FOUND"):
        charge.find("17", key="ann")
    assert ship.find("17", key="ann").id == shipped.id


@pytest.mark.parametrize(("queue", "unique"), [("", "17"), ("default", ""), ("default", None), ("default", 17)])
def test_find_refuses_what_names_no_task(app, queue, unique):
    with pytest.raises(InvalidArguments):
        app.find(queue, unique)
