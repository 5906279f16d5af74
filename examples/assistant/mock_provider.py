"""Stands for the outside world: a model provider, a search index, payments and mail. It records every call."""

import asyncio
import hashlib
import json
import math
import os
import re
import time
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from fastapi import Body, FastAPI, Header, HTTPException, Query
from fastapi.responses import StreamingResponse

LATENCY_SECONDS = float(os.environ.get("LATENCY_SECONDS", "0.05"))
MAX_CALLS = 1_000_000
REQUESTS_PER_MINUTE = 1200
TOKENS_PER_MINUTE = 600_000

Key = Annotated[str, Header(alias="Idempotency-Key")]
Action = Literal["index", "ask", "refund", "reply", "archive"]


@dataclass
class Call:
    number: int
    time: float
    call: str
    key: str
    status: int
    repeated: bool
    tokens: int
    body: dict[str, Any]


@dataclass
class Fault:
    status: int = 200
    until: float = 0


web = FastAPI(title="The mock provider")
calls: list[Call] = []
used_keys: set[str] = set()
fault = Fault()
last_minute: deque[Call] = deque()


def count_tokens(text: str) -> int:
    return len(text) // 4 + 1


def exceeds_quota(tokens: int) -> bool:
    while last_minute and last_minute[0].time <= time.time() - 60:
        last_minute.popleft()
    used = sum(call.tokens for call in last_minute)
    return len(last_minute) >= REQUESTS_PER_MINUTE or used + tokens > TOKENS_PER_MINUTE


async def accept(call: str, key: str, body: dict[str, Any], tokens: int = 0) -> None:
    """Record a call. One to the model is refused during a fault, or beyond a quota.

    Its effect comes before its answer, which can get lost.
    """
    if len(calls) >= MAX_CALLS:
        raise HTTPException(507, "The record is full; restart the mock.")
    left = fault.until - time.monotonic()
    status = 200
    if tokens and left > 0:
        status = fault.status
    elif tokens and exceeds_quota(tokens):
        status = 429
    calls.append(Call(len(calls) + 1, time.time(), call, key, status, key in used_keys, tokens, body))
    if status != 200:
        raise HTTPException(status, headers={"Retry-After": str(max(math.ceil(left), 1))})
    if tokens:
        last_minute.append(calls[-1])
    if key:
        used_keys.add(key)
    await asyncio.sleep(LATENCY_SECONDS)


@web.post("/embeddings")
async def embed(inputs: Annotated[list[dict[str, str]], Body(embed=True)]) -> list[list[int]]:
    await accept("embed", "", {"inputs": inputs}, sum(count_tokens(one["text"]) for one in inputs))
    return [list(hashlib.sha256(one["text"].encode()).digest()[:4]) for one in inputs]


@web.post("/completions")
async def complete(key: Key, body: dict[str, Any]) -> StreamingResponse:
    await accept("complete", key, body, count_tokens(body["text"]))

    async def parts() -> AsyncIterator[str]:
        if refund := re.fullmatch(r"refund ([0-9]{1,9})", body["text"]):
            yield json.dumps({"token": "That needs an approval.", "refund": int(refund[1])}) + "\n"
            return
        for token in "You ", "said: ", body["text"]:
            yield json.dumps({"token": token}) + "\n"
            await asyncio.sleep(LATENCY_SECONDS)

    return StreamingResponse(parts(), media_type="application/jsonl")


@web.post("/summaries")
async def summarize(body: dict[str, str]) -> str:
    await accept("summarize", "", body, count_tokens(body["text"]))
    return body["text"][:40]


@web.post("/actions/{action}")
async def act(action: Action, key: Key, body: dict[str, Any]) -> None:
    await accept(action, key, body)


@web.get("/record")
async def record(after: Annotated[int, Query(ge=0)] = 0) -> list[Call]:
    return calls[after : after + 1000]


@web.put("/fault")
async def fail(status: Annotated[Literal[429, 503], Body()], seconds: Annotated[float, Body(ge=0, le=3600)]) -> None:
    fault.status = status
    fault.until = time.monotonic() + seconds
