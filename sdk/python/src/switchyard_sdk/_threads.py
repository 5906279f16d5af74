"""Threads for blocking requests, which is how asyncio code makes them too."""

import contextlib
import contextvars
import logging
import os
import queue
import threading
from collections.abc import Callable, Iterable
from typing import Any
lazy import asyncio

_IDLE_SECONDS = 30

cleanups: set[Callable[[], object]] = set()
"""They close what a framework keeps for the current thread, such as Django's connections."""


def clean_up() -> None:
    """Call this before a thread that has run the application's code ends, or goes on to other work."""
    for cleanup in tuple(cleanups):
        try:
            cleanup()
        except Exception:
            logging.getLogger("switchyard").exception("cannot clean up after a thread")


def with_cleanup[*Args, T](fn: Callable[[*Args], T], *args: *Args) -> T:
    try:
        return fn(*args)
    finally:
        clean_up()


class _Pool:
    """Unlike ThreadPoolExecutor, it survives a fork, and a long poll does not keep the process from exiting."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.lock = threading.Lock()
        self.idle = 0
        self.work: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()

    def start(self, fn: Callable[[], None]) -> None:
        with self.lock:
            if self.idle:
                self.idle -= 1
                self.work.put(fn)
                return
        threading.Thread(target=with_cleanup, args=(self._serve, fn), name="switchyard", daemon=True).start()

    def _serve(self, fn: Callable[[], None]) -> None:
        while True:
            fn()
            with self.lock:
                self.idle += 1
            try:
                fn = self.work.get(timeout=_IDLE_SECONDS)
            except queue.Empty:
                with self.lock:
                    if self.work.empty():
                        self.idle -= 1
                        return
                    fn = self.work.get()


_pool = _Pool()


def start(fn: Callable[[], None]) -> None:
    global _pool
    if _pool.pid != os.getpid():
        _pool = _Pool()
    _pool.start(fn)


class Blocked[T]:
    """A thread that waits for a value."""

    __slots__ = ("_lock", "value")
    value: T | BaseException

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self, value: T | BaseException) -> None:
        self.value = value
        self._lock.release()

    def wait(self) -> T:
        self._lock.acquire()
        if isinstance(self.value, BaseException):
            raise self.value
        return self.value


class Callback[T](Blocked[T]):
    """A function that takes the value in place of a thread. It must not block."""

    __slots__ = ("_fn",)

    def __init__(self, fn: Callable[[T | BaseException], None]) -> None:
        self._fn = fn

    def set(self, value: T | BaseException) -> None:
        self._fn(value)


type Waiter[T] = Blocked[T] | asyncio.Future[T]


def future() -> asyncio.Future[Any]:
    return asyncio.get_running_loop().create_future()


def resolve[T](answers: Iterable[tuple[Waiter[T], T | BaseException]]) -> None:
    """Give each waiter its value or exception, from any thread. Each event loop is woken once."""
    loops: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Future[T], T | BaseException]]] = {}
    for waiter, value in answers:
        if isinstance(waiter, Blocked):
            waiter.set(value)
        else:
            loops.setdefault(waiter.get_loop(), []).append((waiter, value))
    for loop, futures in loops.items():
        with contextlib.suppress(RuntimeError):  # The loop is closed, so nobody waits.
            loop.call_soon_threadsafe(_set_all, futures)


def _set_all[T](futures: list[tuple[asyncio.Future[T], T | BaseException]]) -> None:
    for waiter, value in futures:
        if waiter.done():
            continue
        if isinstance(value, BaseException):
            waiter.set_exception(value)
        else:
            waiter.set_result(value)


def call[T](fn: Callable[[], T]) -> asyncio.Future[T]:
    """Run fn in a thread, with the context of the caller."""
    waiter = future()
    context = contextvars.copy_context()

    def run() -> None:
        value: T | BaseException
        try:
            value = context.run(fn)
        except BaseException as error:
            value = error
        resolve([(waiter, value)])

    start(run)
    return waiter
