"""Pdb for the children of a development worker. It reads and writes through the supervisor's `terminal`."""

import contextlib
import faulthandler
import io
import pdb
import socket
import sys
import threading
from collections.abc import Iterable
from types import FrameType
from typing import Any, override

import msgspec

from .._running import current
from ..job import Job
from . import breakpoints, messages
from .messages import Launch, Prompt, Scoreboard, Typed

# Steps pass over what lies between two functions of the app.
_SKIPPED = "switchyard_sdk", "switchyard_sdk.*", "contextlib", "asyncio.*", "selectors"


class _Connections:
    """While a child has any, the supervisor lets its handlers take their time."""

    def __init__(self, launch: Launch) -> None:
        self._path = launch.terminal
        self._flag = Scoreboard(launch.scoreboard).debugging
        self._open: set[socket.socket] = set()
        self._lock = threading.Lock()

    def open(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(self._path)
        with self._lock:
            self._open.add(connection)
            self._flag[0] = True
        return connection

    def close(self, connection: socket.socket) -> None:
        with self._lock:
            self._open.discard(connection)
            self._flag[0] = bool(self._open)
        connection.close()


class _Stream(io.StringIO):
    """It keeps what is written until the terminal has turned to its debugger."""

    def __init__(self, connections: _Connections, title: str) -> None:
        super().__init__()
        self._connections = connections
        self._title = title
        self._socket: socket.socket | None = None

    @override
    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        faulthandler.cancel_dump_traceback_later()  # The event loop is blocked on purpose.
        connection = self._socket = self._socket or self._connections.open()
        connection.sendall(messages.frame(Prompt(self._title, self._take())))
        size = int.from_bytes(connection.recv(messages.HEADER, socket.MSG_WAITALL))
        if not size:  # The supervisor is gone.
            return ""
        typed = msgspec.json.decode(connection.recv(size, socket.MSG_WAITALL), type=Typed)
        if typed.refusal:
            self.release()
            breakpoints.refuse(typed.refusal)
        return typed.line

    def release(self) -> None:
        """Let other debuggers have the terminal, until the next `readline`."""
        connection = self._socket
        self._socket = None
        if connection:
            with contextlib.suppress(OSError):
                connection.sendall(messages.frame(Prompt(self._title, self._take(), wants_line=False)))
            self._connections.close(connection)

    def _take(self) -> str:
        text = self.getvalue()
        self.seek(0)
        self.truncate()
        return text.encode(errors="backslashreplace").decode()


class _Debugger(pdb.Pdb):
    def __init__(self, connections: _Connections) -> None:
        self.job = current.get(None)
        self.thread = threading.get_ident()
        self._ended = False
        self._stream = _Stream(connections, _title(self.job))
        # Unlike the other backend, this one can debug several threads at once.
        super().__init__(stdin=self._stream, stdout=self._stream, skip=_SKIPPED, nosigint=True, backend="settrace")
        breakpoints.sessions.add(self)

    def end(self) -> None:
        self._ended = True
        breakpoints.sessions.discard(self)
        self._stream.release()

    @override
    def trace_dispatch(self, frame: FrameType, event: str, arg: Any) -> Any:
        if not self._ended:
            return super().trace_dispatch(frame, event, arg)
        if sys.gettrace() == self.trace_dispatch:
            sys.settrace(None)
        return None

    @override
    def stop_here(self, frame: FrameType) -> bool:
        # Other tasks run in this thread while a coroutine waits.
        return current.get(None) is self.job and super().stop_here(frame)

    @override
    def set_continue(self) -> None:
        super().set_continue()
        if self.breaks:
            self._stream.release()
        else:
            self.end()

    @override
    def set_quit(self) -> None:
        super().set_quit()
        breakpoints.sessions.discard(self)
        self._stream.release()

    @override
    def do_interact(self, arg: str) -> bool | None:
        """interact

        Start an interactive interpreter with the names of the current scope. Ctrl-D ends it.
        """
        stdin = sys.stdin
        sys.stdin = self._stream
        try:
            with contextlib.redirect_stdout(self._stream):
                return super().do_interact(arg)
        finally:
            sys.stdin = stdin


def _title(job: Job | None) -> str:
    return f"breakpoint in {job.kind} {job.id}, attempt {job.attempt}" if job else "breakpoint"


def install(launch: Launch) -> None:
    """Replace `pdb.set_trace`, which is also what `breakpoint()` calls."""
    connections = _Connections(launch)

    def set_trace(*, header: str | None = None, commands: Iterable[str] | None = None) -> None:
        debugger = _Debugger(connections)
        if header is not None:
            debugger.message(header)
        debugger.set_trace(sys._getframe(1), commands=commands)

    pdb.set_trace = set_trace
