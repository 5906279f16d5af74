"""Answers liveness probes. It runs on the supervisor's event loop, so one that hangs gives no answer."""

import asyncio
import contextlib
from collections.abc import Callable

_MAX_PROBES = 64


async def serve(address: str, problem: Callable[[], str]) -> asyncio.Server:
    """Any request gets 200, or 503 and the problem."""
    probes = asyncio.Semaphore(_MAX_PROBES)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
            if probes.locked():
                return
            async with probes, asyncio.timeout(5):
                await reader.readuntil(b"\r\n\r\n")
            status = "503 Service Unavailable" if (text := problem()) else "200 OK"
            writer.write(f"HTTP/1.0 {status}\r\nContent-Type: text/plain\r\n\r\n{text or 'alive'}\n".encode())

    host, _, port = address.rpartition(":")
    return await asyncio.start_server(answer, host.strip("[]") or None, int(port))
