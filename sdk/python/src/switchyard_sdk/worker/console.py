"""Tells which logging handlers print, to standard output or standard error."""

import contextlib
import logging
import os
import sys
import threading
from typing import Any, Self
lazy from logging import handlers


def prints(handler: logging.Handler) -> bool:
    """Report whether the handler is known to print."""
    if isinstance(handler, logging.StreamHandler):
        return _is_console(handler.stream)
    if isinstance(handler, handlers.QueueHandler):  # Only `dictConfig` tells it of its listener.
        return handler.listener is None or any(map(prints, handler.listener.handlers))
    if isinstance(handler, handlers.MemoryHandler):
        return handler.target is not None and prints(handler.target)
    return _is_console(getattr(getattr(handler, "console", None), "file", None))  # Rich has this.


def may_print(handler: logging.Handler) -> bool:
    """A handler of another library may pass records on to anything, as the one for Loguru does."""
    return prints(handler) or type(handler).__module__ not in ("logging", "logging.handlers")


def _is_console(stream: Any) -> bool:
    if stream is None:
        return False
    if stream is sys.stderr or stream is sys.stdout:
        return True
    try:
        file = os.fstat(stream.fileno())  # It may have been opened as /dev/stdout.
        return any(os.path.samestat(file, os.fstat(fd)) for fd in (1, 2))
    except AttributeError, OSError, ValueError:
        return False


_watching = threading.RLock()


class Watch:
    """Notices whether this thread prints. Threads take turns at that."""

    def __init__(self) -> None:
        self.written = False
        self._thread = threading.get_ident()
        self._undo = contextlib.ExitStack()

    def __enter__(self) -> Self:
        self._undo.enter_context(_watching)
        # The streams themselves are changed, since handlers hold on to them.
        for stream in (sys.stdout, sys.stderr):
            if hasattr(stream, "__dict__") and "write" not in vars(stream):
                self._watch(stream)
        return self

    def __exit__(self, *_: object) -> None:
        self._undo.close()

    def _watch(self, stream: Any) -> None:
        original = stream.write

        def write(text: str) -> Any:
            if threading.get_ident() == self._thread:
                self.written = True
            return original(text)

        vars(stream)["write"] = write
        self._undo.callback(vars(stream).pop, "write", None)
