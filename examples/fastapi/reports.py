"""A page that starts a report and shows its progress. Run each of these in a terminal of its own:

switchyard dev
switchyard-py work reports:yard
uvicorn reports:web
"""

import asyncio
import calendar
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import FastAPI, Query, Request
from fastapi.responses import FileResponse, PlainTextResponse, StreamingResponse

from switchyard_sdk import App, ResultUnavailable, ServerError, TaskFailed, current_job

yard = App("reports", strict=True)
web = FastAPI()


@yard.task(queue="reports", timeout=60)
async def report(year: int, pause: float) -> str:
    lines = ["month,days"]
    for month in range(1, 13):
        current_job().progress((month - 1) / 12, calendar.month_name[month])
        await asyncio.sleep(pause)  # It stands for a slow query.
        lines.append(f"{calendar.month_name[month]},{calendar.monthrange(year, month)[1]}")
    return "\n".join(lines) + "\n"


@web.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("page.html"))


# The task is all there is to a report. A real application would check whose it is.
@web.post("/reports")
async def start(year: Annotated[int, Query(ge=1, le=9999)], pause: Annotated[float, Query(ge=0, le=4)] = 0.5) -> str:
    return (await report.add_async(year, pause)).id


@web.delete("/reports/{id}")
async def cancel(id: UUID) -> bool:
    return await report.handle(id).cancel_async()


@web.get("/reports/{id}", response_class=PlainTextResponse)
async def download(id: UUID) -> str:
    return await report.handle(id).result_async()


@web.get("/reports/{id}/events")
async def events(id: UUID) -> StreamingResponse:
    handle = report.handle(id)
    await handle.info_async()  # An unknown ID fails before the stream begins.

    async def stream() -> AsyncIterator[str]:
        async for progress in handle.progress_async():
            yield f"event: progress\ndata: {progress.fraction} {progress.text}\n\n"
        yield "event: end\ndata:\n\n"  # The download tells how it went.

    return StreamingResponse(stream(), media_type="text/event-stream")


@web.exception_handler(TaskFailed)
@web.exception_handler(ResultUnavailable)
@web.exception_handler(ServerError)
async def explain(_: Request, error: Exception) -> PlainTextResponse:
    if isinstance(error, TaskFailed):
        return PlainTextResponse(f"The report is {error.state}.", 410)
    if isinstance(error, ServerError) and error.reason not in ("TASK_NOT_FOUND", "QUEUE_NOT_FOUND"):
        return PlainTextResponse("Reports are not available at the moment.", 503)
    return PlainTextResponse("There is no such report, or it is no longer kept.", 404)
