"""The steps of a task that is called like a function. Nothing is recorded, and nothing waits."""

from __future__ import annotations

import asyncio
import contextvars
import sys
from collections.abc import Sequence
from typing import Any

import msgspec

from .. import _direct, _wire
from ..task import Prepared
from ..worker.execute import execute, execute_async
from ._journal import ADD, CHILD, COMPLETED, FAILED, RECEIVE, Journal, misuse


class Local:
    def __init__(self, journal: Journal) -> None:
        self._journal = journal

    def stopping(self) -> bool:
        return False

    async def record(self, record: _wire.Record, children: Sequence[Prepared[Any]], blocking: bool) -> _wire.Step:
        entry = _wire.Step(record.name, record.type, FAILED if record.error else COMPLETED, record.value, record.error)
        if record.type == RECEIVE and record.wait is None:
            raise misuse(record.name, "no signal can reach a direct call; add the task, and use yard.drain() in a test")
        if record.type == ADD:
            handle = children[0].add() if blocking else await children[0].add_async()
            entry.task = _wire.Ref(handle.id, handle.queue, handle.key)
        else:
            self._journal.extend([await _call(record.name, child, blocking) for child in children])
        return entry


async def _call(name: str, child: Prepared[Any], blocking: bool) -> _wire.Step:
    task, job = child.task, _direct.job_of(child.task, child.handle.id)
    if task.pool is None:
        raise misuse(name, f"{task.kind} runs in another program, so a direct call cannot gather it")
    job._task.json = msgspec.Raw(child.payload)
    if task.is_async:
        work = execute_async(task, job, sys.maxsize)
        outcome = asyncio.run(work) if blocking else await asyncio.create_task(work)
    elif blocking:
        outcome = contextvars.copy_context().run(execute, task, job, sys.maxsize)
    else:
        outcome = await asyncio.to_thread(execute, task, job, sys.maxsize)
    if outcome.verdict == "released":
        raise misuse(name, f"{task.kind} has snoozed, for which a direct call cannot wait")
    return _wire.Step(name, CHILD, FAILED if outcome.error else COMPLETED, outcome.result, outcome.error)
