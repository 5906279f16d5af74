import asyncio
import time

from common import PAYLOAD, SLEEP, count

from switchyard_sdk import App

app = App()


@app.task
def empty(payload: str) -> None:
    count()


@app.task
async def sleep(payload: str) -> None:
    await asyncio.sleep(SLEEP)
    count()


@app.task
def sleep_in_thread(payload: str) -> None:
    time.sleep(SLEEP)
    count()


@app.task
def echo(payload: str) -> str:
    return payload


def fill(handler: str, tasks: int) -> None:
    for _ in range(tasks // 1000):
        app.add_many(app.tasks[handler].prepare(PAYLOAD) for _ in range(1000))


def add() -> None:
    empty.add(PAYLOAD)


async def add_async() -> None:
    await empty.add_async(PAYLOAD)


def call() -> object:
    return echo.add(PAYLOAD).result()
