"""The kinds that every adapter has. Coroutines and functions are mixed, so that both pools are tested."""

import asyncio
import contextlib
import ctypes
import os
import signal
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any

from switchyard_sdk import App, BatchItem, HoldFairnessKey, HoldQueue, NotRetryable, RetryAfter, Snooze, current_job
from switchyard_sdk.values import Encryption, Offload, Tenants, ValueCodec

from .script import script, script_async

codecs: list[ValueCodec] = []
if keys := os.environ.get("CONFORMANCE_KEYS"):
    tenant_keys = os.environ.get("CONFORMANCE_TENANT_KEYS")
    tenants = Tenants.directory(tenant_keys) if tenant_keys else None
    codecs.append(Encryption(keys, refuse_plain=bool(os.environ.get("CONFORMANCE_REFUSE_PLAIN")), tenants=tenants))
if store := os.environ.get("CONFORMANCE_STORE"):
    codecs.append(Offload.directory(store))

app = App(
    request_timeout=float(os.environ["CONFORMANCE_TIMEOUT"]),
    value_codecs=codecs,
    encode_logs_and_errors=bool(os.environ.get("CONFORMANCE_ENCODE_TEXTS")),
)
# The pool that `poison` shares with `sleep`.
POOL: Any = os.environ.get("CONFORMANCE_POOL") or "async"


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


def sleep(seconds: float) -> None:
    announce()
    current_job().sleep(seconds)


async def sleep_async(seconds: float) -> None:
    announce()
    await asyncio.sleep(seconds)


def poison(how: str) -> None:
    if how == "exit":
        os._exit(3)
    if how == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    while True:
        with contextlib.suppress(BaseException):
            time.sleep(3600)


async def poison_async(how: str) -> None:
    poison(how)


app.task(kind="sleep", pool=POOL)(sleep_async if POOL == "async" else sleep)
app.task(kind="poison", pool=POOL)(poison_async if POOL == "async" else poison)
app.task(kind="script", pool=POOL)(script_async if POOL == "async" else script)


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


@app.task
def mourn() -> dict[str, Any]:
    failed = current_job().failed
    return {"input": failed.args} | {name: getattr(failed, name) for name in ("id", "kind", "cause", "type", "message")}


@app.task
def hold(retry_after: str, key: bool) -> None:
    raise (HoldFairnessKey if key else HoldQueue)(retry_after)


@app.task
def gather() -> list[Any]:
    return app.results(current_job().parents)


@app.task
def nest(value: Any) -> Any:
    return echo.add(value).result()


@app.task
def alert() -> str:
    return current_job().failed.type


async def batch(items: Sequence[BatchItem[dict[str, Any]]]) -> list[int]:
    for item in items:
        if "message" in item.payload:
            raise RuntimeError(item.payload["message"])
        if "seconds" in item.payload:
            raise Snooze(item.payload["seconds"])
        if "file" in item.payload:
            item.job.progress(0.5, str(os.getpid()))
            while not os.path.exists(item.payload["file"]):  # noqa: ASYNC110, ASYNC240
                await asyncio.sleep(0.02)
    return [len(items)] * len(items)


if os.environ.get("CONFORMANCE_BATCHES"):
    app.batch_task(size=3, wait=3600, retry_singly=True)(batch)
