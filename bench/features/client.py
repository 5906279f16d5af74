"""The client in Python; see client.go."""

import asyncio
import functools
import os
import sys
import threading
from collections.abc import Sequence
from typing import Any

import psycopg

from switchyard_sdk import App, BatchItem
from switchyard_sdk.values import Encryption

KEYS = os.environ["KEYS"]
KIND = os.environ["KIND"]
app = App(value_codecs=[Encryption(KEYS)] if KEYS else [])


@functools.cache
def connection(thread: int) -> psycopg.Connection[Any]:
    return psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


def empty(text: str) -> None:
    pass


def single(text: str) -> None:
    connection(threading.get_ident()).execute("INSERT INTO events VALUES (%s)", [text])


def batch(items: Sequence[BatchItem[str]]) -> None:
    texts = [item.payload for item in items]
    connection(threading.get_ident()).execute("INSERT INTO events SELECT unnest(%b::text[])", [texts])


task = app.batch_task()(batch) if KIND == "batch" else app.task(empty if KIND == "empty" else single)


def random_text() -> str:
    return os.urandom(500 if KIND == "empty" else 50).hex()


async def add() -> None:
    async def caller() -> None:
        while True:
            await task.add_async(random_text())

    await asyncio.gather(*(caller() for _ in range(64)))


def main(role: str) -> None:
    if role == "add":
        asyncio.run(add())
    elif role == "fill":
        for _ in range(int(os.environ["TASKS"]) // 1000):
            app.add_many(task.prepare(random_text()) for _ in range(1000))
    else:
        os.chdir(os.path.dirname(__file__))
        arguments = ["work", "client:app", "--processes", "1", "--threads", "8"]
        os.execv(sys.executable, [sys.executable, "-m", "switchyard_sdk", *arguments])


if __name__ == "__main__":
    main(sys.argv[1])
