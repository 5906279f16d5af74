import random
from collections import Counter

import pytest

from switchyard_sdk.worker.demand import Demand, subscriptions_of
from switchyard_sdk.worker.messages import Kind


def demand_of(queues, strict=False):
    return Demand(subscriptions_of("thread", [Kind("k", "", "thread", None)], queues), strict, 1000)


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("strict", [False, True])
def test_busy_queues_share_by_weight_and_an_idle_one_takes_nothing(seed, strict):
    rng = random.Random(seed)
    weights = {"idle": 100, **{name: rng.randint(1, 9) for name in "abc"}}
    demand, served = demand_of(weights, strict), Counter()
    for step in range(2000):
        room = rng.randint(1, 8)
        polls = [p for p in demand.plan(room, step) if p.subscription.queue != "idle"]
        assert step == 0 or sum(p.count for p in polls) == room
        for poll in polls:
            demand.answered(poll, poll.count)
            served[poll.subscription.queue] += poll.count
    for name in "abc":
        share = float(name == "a") if strict else weights[name] / (sum(weights.values()) - 100)
        assert served[name] / served.total() == pytest.approx(share, abs=0.01)


def test_a_poll_that_hangs_does_not_stop_other_queues():
    demand = demand_of({"a": 1, "b": 1})
    for poll in list(demand.plan(4, 0)):
        demand.answered(poll, 4)
    [hung] = demand.plan(4, 0)
    assert list(demand.plan(4, 0.1)) == []
    assert [poll.subscription is hung.subscription for poll in demand.plan(4, 5)] == [False]


@pytest.mark.parametrize(("rate", "ahead"), [(2, 0), (1000, 50), (20_000, 1000)])
def test_prefetch_follows_the_rate(rate, ahead):
    demand = demand_of({"a": 1})
    for i in range(2 * rate):
        demand.finished(1, i / rate)
    assert demand.prefetch(2) == pytest.approx(ahead, rel=0.05)


def test_many_kinds_are_split_among_polls():
    kinds = [Kind(f"{'é' * (i % 40)}{i}", "", "thread", None) for i in range(500)]
    subscriptions = subscriptions_of("thread", kinds, {"a": 1})
    assert sorted(name for subscription in subscriptions for name in subscription.kinds) == sorted(
        kind.name for kind in kinds
    )
    assert all(
        len(subscription.kinds) <= 100 and len("".join(subscription.kinds).encode()) <= 2048
        for subscription in subscriptions
    )
