"""Events for the browser, carried by a stream of the chat's task."""

from collections.abc import AsyncIterator
from typing import Any

from switchyard_sdk import Handle, ServerError, current_job

_NAME = "events"
_PIECE = 5000  # JSON takes up to 12 bytes for a character.


async def write_token(message: str, text: str) -> None:
    """Write it in pieces, since a write has at most 64 KiB."""
    for at in range(0, len(text), _PIECE):
        await write(type="token", message=message, text=text[at : at + _PIECE])


async def write(**event: object) -> None:
    await current_job().stream(_NAME).write_async(event)


async def follow(run: Handle[None], cursor: int) -> AsyncIterator[tuple[int, Any]]:
    try:
        async for entry in run.stream_async(_NAME, cursor):
            yield entry.number, entry.value
    except ServerError as error:
        if error.reason != "STREAM_NOT_KEPT":  # The chat has ended long ago.
            raise
