"""Lends the terminal of a development worker to the debuggers in its children, one at a time.

The children cannot read it themselves: they have process groups of their own, which are in the background.
"""

import asyncio
import contextlib
import os
import tempfile
from collections.abc import AsyncIterator

import msgspec

from . import messages
from .messages import Prompt, Typed

# A step that takes longer may be waiting for a handler that wants the terminal too.
_STEP_SECONDS = 2
_MAX_LINE = 1 << 16


@contextlib.asynccontextmanager
async def lend() -> AsyncIterator[str]:
    """Yield the path of a socket for debuggers, or nothing without a terminal."""
    if not os.isatty(0):
        yield ""
        return
    # The name of a socket must be short.
    parent = "/tmp" if len(tempfile.gettempdir()) > 60 else None
    with tempfile.TemporaryDirectory(prefix="switchyard-", dir=parent) as directory:
        path = os.path.join(directory, "terminal")
        with contextlib.closing(await asyncio.start_unix_server(_Terminal().serve, path)):
            yield path


class _Terminal:
    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._output = next(fd for fd in (1, 2, 0) if os.isatty(fd))

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        prompts = _Prompts(reader)
        with contextlib.closing(writer), contextlib.closing(prompts), contextlib.suppress(OSError):
            while (prompt := await prompts.next) and prompt.wants_line:
                async with self._turn:
                    await self._converse(prompts, writer, prompt.title)

    async def _converse(self, prompts: _Prompts, writer: asyncio.StreamWriter, title: str) -> None:
        """Answer prompts for as long as they follow each other closely."""
        heading = f"\n{title}\n"
        while prompts.next.done() and (prompt := prompts.next.result()):
            prompts.advance()
            if _is_in_background():
                writer.write(messages.frame(Typed("", "it runs in the background")))
                return
            self._write(heading + prompt.text)
            heading = ""
            if not prompt.wants_line or (line := await _read_line(until=prompts.next)) is None:
                return
            writer.write(messages.frame(Typed(line)))
            await asyncio.wait([prompts.next], timeout=_STEP_SECONDS)

    def _write(self, text: str) -> None:
        with open(self._output, "w", closefd=False, errors="backslashreplace") as output:
            output.write(text)


class _Prompts:
    """Reads one message ahead, and so notices the end of a debugger that waits for a line."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self._reader = reader
        self.advance()

    def advance(self) -> None:
        self.next = asyncio.ensure_future(self._read())

    def close(self) -> None:
        self.next.cancel()

    async def _read(self) -> Prompt | None:
        try:
            size = int.from_bytes(await self._reader.readexactly(messages.HEADER))
            return msgspec.json.decode(await self._reader.readexactly(size), type=Prompt)
        except OSError, asyncio.IncompleteReadError:
            return None


async def _read_line(until: asyncio.Future[Prompt | None]) -> str | None:
    loop = asyncio.get_running_loop()
    readable: asyncio.Future[Prompt | None] = loop.create_future()
    loop.add_reader(0, lambda: None if readable.done() else readable.set_result(None))
    try:
        await asyncio.wait([readable, until], return_when=asyncio.FIRST_COMPLETED)
    finally:
        loop.remove_reader(0)
    return None if until.done() else os.read(0, _MAX_LINE).decode(errors="replace")


def _is_in_background() -> bool:
    """Reading would then suspend the supervisor, and its leases would expire."""
    try:
        return os.tcgetpgrp(0) != os.getpgrp()
    except OSError:  # It is not this session's terminal, so no shell controls who reads it.
        return False
