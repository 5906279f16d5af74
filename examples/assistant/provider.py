"""Calls to the outside world. Each has an idempotency key, because a step can run again until it is recorded."""

import json
from collections.abc import AsyncIterator
from typing import Any

import httpx2
from settings import PROVIDER_URL

from switchyard_sdk import HoldLimit

_http = httpx2.AsyncClient(base_url=PROVIDER_URL, timeout=30, trust_env=False)


def cost(text: str) -> dict[str, float]:
    """Return what the provider counts for a text, besides the request."""
    return {"tokens": len(text) // 4 + 1}


def _check(response: httpx2.Response) -> None:
    if response.status_code == 429:  # All queues of the limit back off, and no attempt is used.
        raise HoldLimit(response.headers.get("Retry-After"))
    response.raise_for_status()  # This error quotes no body, so it has no customer's data.


async def embed(inputs: list[dict[str, str]]) -> list[list[int]]:
    response = await _http.post("/embeddings", json={"inputs": inputs})
    _check(response)
    vectors: list[list[int]] = response.json()
    return vectors


async def complete(key: str, **request: object) -> AsyncIterator[dict[str, Any]]:
    async with _http.stream("POST", "/completions", headers={"Idempotency-Key": key}, json=request) as response:
        _check(response)
        async for line in response.aiter_lines():
            yield json.loads(line)


async def summarize(tenant: str, text: str) -> str:
    response = await _http.post("/summaries", json={"tenant": tenant, "text": text})
    _check(response)
    summary: str = response.json()
    return summary


async def act(key: str, action: str, **request: object) -> None:
    _check(await _http.post(f"/actions/{action}", headers={"Idempotency-Key": key}, json=request))
