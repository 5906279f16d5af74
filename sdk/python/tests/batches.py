"""The app of the tests that run batch handlers in real workers. Only a full batch starts in time."""

import asyncio
import ctypes
import os
import time

from switchyard_sdk import App, Retry
from switchyard_sdk.values import Offload

app = App()
DIRECTORY = os.path.dirname(__file__)
FLAGS = "--threads=1", "--concurrency=1", "--default-timeout=0", "--kill-after=0"


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
async def coroutine(items):
    """A payload names a file to wait for."""
    if any(item.payload == "crash" for item in items):
        os._exit(3)
    while not all(map(os.path.exists, (item.payload for item in items))):
        cancelled = any(item.job.cancelled for item in items)
        for item in items:
            item.job.progress(cancelled)
        await asyncio.sleep(0.02)
    return [[len(items), item.job.attempt] for item in items]


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
def function(items):
    return asyncio.run(coroutine.fn(items))


@app.batch_task(wait=0.3)
def brief(items):
    return [os.getpid()] * len(items)


@app.batch_task(size=3, wait=3600, max_attempts=2, retry=Retry(0))
def invert(items):
    return [1 / item.payload for item in items]


def wait_for(file):
    while not os.path.exists(file):
        time.sleep(0.02)


@app.batch_task(size=4, wait=3600, max_attempts=1, retry_singly=True)
def singly(items):
    if len(items) > 1 or items[0].payload == "bad":
        raise ValueError("a bad row")
    if items[0].payload == "hang":
        wait_for("never")
    if items[0].payload == "freeze":
        ctypes.PyDLL(None).sleep(3600)  # It keeps the GIL.
    return [items[0].payload]


@app.batch_task(size=4, wait=3600, max_attempts=1, retry_singly=True)
async def singly_async(items):
    if len(items) == 1 and items[0].payload == "hang":
        await asyncio.sleep(3600)
    return singly.fn(items)


def put(name, data):
    if b"y" in data:
        wait_for("writable")


def get(name):
    wait_for("readable")
    return b'j"' + b"x" * 2000 + b'"'


slow = App(value_codecs=[Offload(put, get, above=1000, timeout=3600)])


@slow.batch_task(size=3, wait=3600)
def slow_function(items):
    return ["y" * 2000 if item.payload == "y" else len(item.payload) for item in items]


@slow.batch_task(size=3, wait=3600)
async def slow_coroutine(items):
    return slow_function.fn(items)


@slow.batch_task(size=2, wait=3600, max_attempts=1, retry_singly=True)
async def large_singly(items):
    return [payload * 2000 for payload in singly.fn(items)]


hasty = App()
declared = hasty.batch_task(kind="declared", wait=3600, timeout=20, max_attempts=1)(lambda items: None)
undeclared = hasty.batch_task(kind="undeclared", wait=3600)(lambda items: None)
split = hasty.batch_task(kind="split", max_attempts=1, retry_singly=True)(lambda items: None)
