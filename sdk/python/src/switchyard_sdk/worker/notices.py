"""Brings stored outcomes and the supervisor's log to the app, which only the children have imported.

A notice stays here until a child has dealt with it, so it outlasts a crash.
"""

import logging
import time
from collections import defaultdict, deque
from dataclasses import dataclass

from .._execution import execute
from . import logs
from .children import Children
from .messages import Log, Stored
from .process import Process

log = logging.getLogger("switchyard.worker")

MAX_PENDING = 10_000
"""Beyond this, the worker takes no tasks, and only prints its log."""
_MAX_CRASHES = 3
_HOOK_SECONDS = 60
_LOG_SECONDS = 10


@dataclass
class _Notice:
    message: Stored | Log
    since: float
    crashes: int = 0


class Notices:
    def __init__(self, children: Children) -> None:
        self.pending = 0
        self._children = children
        self.console_level = logs.NEVER
        """From this level on, a child prints the records. It follows what the children say."""
        self._unsent: list[_Notice] = []
        self._sent: defaultdict[Process, deque[_Notice]] = defaultdict(deque)

    def relay_log(self, console_level: int) -> None:
        """Start, unless this process has the program's handlers itself, as under Django."""
        if not any(logs.own_handlers()):
            self.console_level = console_level
            for logger in (log, execute.log):
                logger.addFilter(self._relay)

    def close(self) -> None:
        for logger in (log, execute.log):
            logger.removeFilter(self._relay)
        for notices in (*self._sent.values(), self._unsent):
            for notice in notices:
                self._give_up(notice)
            notices.clear()

    def tell(self, message: Stored | Log, preferred: Process | None = None) -> None:
        self.pending += 1
        self._send(_Notice(message, time.monotonic()), preferred)

    def acknowledge(self, process: Process) -> None:
        if sent := self._sent[process]:
            sent.popleft()
            self.pending -= 1
        if sent:
            sent[0].since = time.monotonic()

    def occupies(self, process: Process) -> bool:
        sent = self._sent.get(process)
        return bool(sent and time.monotonic() < sent[0].since + _HOOK_SECONDS)

    def lost(self, process: Process) -> None:
        if sent := self._sent.pop(process, None):
            sent[0].crashes += 1
            self._unsent.extend(sent)

    def sweep(self, now: float) -> None:
        for process, sent in list(self._sent.items()):
            if sent and isinstance(sent[0].message, Stored) and not self.occupies(process):
                self._children.retire(process, f"a hook has not returned within {_HOOK_SECONDS} s")
        unsent = self._unsent
        self._unsent = []
        for notice in unsent:
            if notice.crashes >= _MAX_CRASHES:
                self._give_up(notice)
            else:
                self._send(notice, None)
        for notice in self._unsent:
            if now > notice.since + _LOG_SECONDS:
                _print(notice.message)

    def can_be_delivered(self) -> bool:
        """Report whether a shutdown has a reason to wait. If only a new child can call the hooks, start one."""
        coming = any(not p.retiring and not p.exiting for p in self._children.all)
        if not coming and any(isinstance(notice.message, Stored) for notice in self._unsent):
            self._children.start([], solo=True)
            return True
        return any(self._sent.values()) or (coming and bool(self._unsent))

    def _send(self, notice: _Notice, process: Process | None) -> None:
        if not process or process.exiting or process.killed or process.out_of_memory:
            # While a replacement is postponed, which may be for long, an old child has to do.
            old_will_do = bool(self._children.postponed)
            alive = (p for p in self._children.all if p.ready and not (p.exiting or p.killed or p.out_of_memory))
            able = (p for p in alive if not p.retiring or (old_will_do and isinstance(notice.message, Log)))
            process = min(able, key=lambda p: p.solo, default=None)
        if process:
            notice.since = time.monotonic()
            self._sent[process].append(notice)
            process.send(notice.message)
        else:
            self._unsent.append(notice)

    def _relay(self, record: logging.LogRecord) -> bool:
        """Report whether this process prints the record. During a reload, two supervisors see it."""
        if self.pending >= MAX_PENDING or hasattr(record, "_packed"):
            return True
        record._packed = True
        packed = logs.pack(record, printed=record.levelno < self.console_level)
        self.tell(packed)
        return packed.printed

    def _give_up(self, notice: _Notice) -> None:
        self.pending -= 1
        message = notice.message
        _print(message)
        if isinstance(message, Stored):
            log.error(
                "the hooks have not finished for %s %s, which is %s", message.task.kind, message.task.id, message.state
            )


def _print(message: Stored | Log) -> None:
    if isinstance(message, Log) and not message.printed:
        message.printed = True
        log.callHandlers(logging.makeLogRecord(message.fields))
