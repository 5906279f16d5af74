"""The HTTP API. It has no login: a real one would take the tenant from the session, and check who approves."""

from collections.abc import AsyncIterator
from typing import Annotated
from uuid import UUID, uuid5

import provider
import stream
import tasks
from fastapi import Body, Depends, FastAPI, Header, HTTPException, Path, Request
from fastapi.responses import JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from pydantic import BaseModel, Field

from switchyard_sdk import Handle, ServerError

NAME = r"^[A-Za-z0-9_.@+-]{1,100}$"
Name = Annotated[str, Path(pattern=NAME)]

web = FastAPI(title="The assistant")


class Upload(BaseModel):
    id: UUID
    name: str = Field(pattern=NAME)
    lines: list[Annotated[str, Field(max_length=2000)]] = Field(min_length=1, max_length=5000)


class Texts(BaseModel):
    texts: list[Annotated[str, Field(max_length=20_000)]] = Field(min_length=1, max_length=1000)


class Said(BaseModel):
    id: UUID
    text: str = Field(max_length=2000)
    training: bool


@web.post("/tenants/{tenant}/documents", status_code=202)
async def upload(tenant: Name, body: Upload) -> dict[str, str]:
    headers = {"tenant": tenant, "doc": body.name}  # They stay readable, for support.
    ingest = tasks.ingest.using(id=uuid5(body.id, tenant), fairness_key=tenant, headers=headers)
    return {"run": (await ingest.add_async(tenant, str(body.id), body.lines)).id}


@web.get("/tenants/{tenant}/documents/{id}")
async def document(tenant: Name, id: UUID) -> dict[str, object]:
    info = await tasks.ingest.handle(uuid5(id, tenant)).info_async()
    if info.state == "completed":
        return {"state": "ready", "chunks": info.result and info.result.decode()}
    return {"state": "failed" if info.state in ("dead", "cancelled", "expired") else "pending"}


@web.post("/tenants/{tenant}/summaries", status_code=202)
async def summarize(tenant: Name, body: Texts) -> dict[str, list[str]]:
    summaries = [
        tasks.summarize.using(fairness_key=tenant, cost=provider.cost(text)).prepare(tenant, text)
        for text in body.texts
    ]
    return {"runs": [run.id for run in await tasks.app.add_many_async(summaries)]}


@web.post("/tenants/{tenant}/chats/{chat}/messages", status_code=202)
async def say(tenant: Name, chat: Name, body: Said) -> dict[str, str]:
    run = await tasks.say(tenant, chat, body.training, tasks.Message(id=body.id, text=body.text))
    return {"run": run.id}


async def find_run(tenant: Name, chat: Name) -> Handle[None]:
    return await tasks.agent.find_async(f"{tenant}/{chat}")


@web.get("/tenants/{tenant}/chats/{chat}/events", response_class=EventSourceResponse)
async def events(
    run: Annotated[Handle[None], Depends(find_run)],
    last_event_id: Annotated[str, Header(pattern=r"^[0-9a-f-]*:[0-9]{1,15}$")] = ":0",
) -> AsyncIterator[ServerSentEvent]:
    last_run, _, last_entry = last_event_id.partition(":")
    async for number, event in stream.follow(run, int(last_entry) if last_run == run.id else 0):
        yield ServerSentEvent(id=f"{run.id}:{number}", data=event)


@web.post("/approvals/{run}/{address}")
async def decide(run: UUID, address: str, approved: Annotated[bool, Body(embed=True)]) -> dict[str, bool]:
    answered = await tasks.decide(run, address, approved)
    if answered.late:
        raise HTTPException(410, "This request is no longer open, so your click has changed nothing.")
    return {"repeated": answered.already_sent}


REFUSALS = {
    "INVALID_STEP": (404, "There is no such link."),
    "QUEUE_NOT_FOUND": (404, "There is no such thing."),
    "TASK_NOT_FOUND": (404, "There is no such thing, or it is no longer kept."),
    "SIGNAL_EXISTS": (409, "This request has been decided otherwise."),
    "PAYLOAD_TOO_LARGE": (413, "This is too large."),
    "REQUEST_TOO_LARGE": (413, "This is too large."),
    "TOO_MANY_MESSAGES": (429, "Wait for the answers to your earlier messages."),
}


@web.exception_handler(ServerError)
@web.exception_handler(TimeoutError)
async def refuse(_: Request, error: Exception) -> JSONResponse:
    reason = error.reason if isinstance(error, ServerError) else ""
    status, detail = REFUSALS.get(reason, (503, "Please try again."))
    return JSONResponse({"detail": detail}, status)
