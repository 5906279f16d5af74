import time

import dramatiq
from common import PAYLOAD, REDIS, RESULTS, SLEEP, count
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends.redis import RedisBackend

broker = RedisBroker(url=REDIS + "?max_connections=1000")
if RESULTS:
    broker.add_middleware(Results(backend=RedisBackend(url=REDIS), store_results=True))
dramatiq.set_broker(broker)


@dramatiq.actor
def empty(payload: str) -> None:
    count()


@dramatiq.actor
def sleep(payload: str) -> None:
    time.sleep(SLEEP)
    count()


@dramatiq.actor
def echo(payload: str) -> str:
    return payload


def fill(handler: str, tasks: int) -> None:
    for _ in range(tasks):
        broker.get_actor(handler).send(PAYLOAD)


def add() -> None:
    empty.send(PAYLOAD)


def call() -> object:
    return echo.send(PAYLOAD).get_result(block=True, timeout=60_000)
