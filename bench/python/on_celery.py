import time

from celery import Celery
from common import PAYLOAD, REDIS, RESULTS, SLEEP, count

app = Celery(broker=REDIS, backend=REDIS if RESULTS else None)
app.conf.update(task_acks_late=True, task_ignore_result=not RESULTS, broker_pool_limit=64)


@app.task(name="empty")
def empty(payload: str) -> None:
    count()


@app.task(name="sleep")
def sleep(payload: str) -> None:
    time.sleep(SLEEP)
    count()


@app.task(name="echo")
def echo(payload: str) -> str:
    return payload


def fill(handler: str, tasks: int) -> None:
    for _ in range(tasks):
        app.tasks[handler].delay(PAYLOAD)


def add() -> None:
    empty.delay(PAYLOAD)


def call() -> object:
    return echo.delay(PAYLOAD).get()
