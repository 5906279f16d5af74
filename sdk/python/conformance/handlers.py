"""The kinds that every adapter has. Coroutines and functions are mixed, so that both pools are tested."""

import asyncio
import ctypes
import os
import signal
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

from switchyard_sdk import App, NotRetryable, RetryAfter, Snooze, current_job

app = App(request_timeout=float(os.environ["CONFORMANCE_TIMEOUT"]))


@dataclass
class Record:
    name: str
    count: int
    amount: Decimal
    at: datetime
    data: bytes
    tags: list[str]


def announce() -> None:
    current_job().progress(0.5, str(os.getpid()))


@app.task
def echo(value: Any) -> Any:
    return value


@app.task
def typed(record: Record) -> Record:
    return record


@app.task
def throw(message: str) -> None:
    raise RuntimeError(message)


@app.task
def fail(type: str, message: str, details: Any = None, retry_after: float = 0) -> None:
    if retry_after:
        raise RetryAfter(retry_after, message, type=type, details=details)
    raise NotRetryable(message, type=type, details=details)


@app.task
def snooze(seconds: float) -> None:
    raise Snooze(seconds)


@app.task
def checkpoint(value: Any) -> Any:
    job = current_job()
    if job.attempt == 1:
        job.save_checkpoint(value)
        raise RuntimeError("saved")
    return job.checkpoint()


@app.task
async def sleep(seconds: float) -> None:
    announce()
    await asyncio.sleep(seconds)


@app.task
def wait(file: str) -> str:
    announce()
    while not os.path.exists(file):
        current_job().sleep(0.02)
    return file


@app.task
def block(seconds: int) -> None:
    ctypes.PyDLL(None).sleep(seconds)  # Unlike CDLL, this keeps the GIL.


@app.task
def spin() -> None:
    announce()
    while True:
        pass


@app.task
def crash() -> None:
    if current_job().attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)
