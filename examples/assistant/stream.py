"""Events for the browser, carried by a task's log. Logs skip the value codecs, so this encrypts each line itself."""

import base64
import json
from collections.abc import AsyncIterator
from typing import Any

from settings import ENCRYPTION

from switchyard_sdk import Handle, current_job

_PREFIX = "event "  # Libraries write to the same log.
_PIECE = 400  # JSON takes up to 12 bytes for a character.


def write_token(message: str, text: str) -> None:
    """Write it in pieces, since a log cuts lines beyond 8 KiB."""
    for at in range(0, len(text), _PIECE):
        write(type="token", message=message, text=text[at : at + _PIECE])


def write(**event: object) -> None:
    sealed = ENCRYPTION.encode(json.dumps(event).encode())
    current_job().log(_PREFIX + base64.b64encode(sealed).decode())


async def follow(run: Handle[None], cursor: int) -> AsyncIterator[tuple[int, Any]]:
    async for line in run.log_async(cursor, follow=True):
        if line.text.startswith(_PREFIX):
            sealed = base64.b64decode(line.text.removeprefix(_PREFIX))
            yield line.number, json.loads(ENCRYPTION.decode(sealed))
