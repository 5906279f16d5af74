"""The steps of a task that is called like a function. Nothing is recorded, and nothing waits."""

import asyncio
import contextvars
import logging
import math
import sys
from collections.abc import Sequence
from typing import Any

import msgspec

from .. import _direct, _wire
from ..errors import StepFailed, Suspended
from ..job import Job
from ..steps._children import Add, Continue, Gather
from ..steps._journal import CHILD, COMPLETED, FAILED, FINISH, RUN, Journal, misuse
from ..steps._names import Names
from ..steps._step import Step, nesting
from ..steps._waits import optional_delay
from ..task import Prepared
from .execute import execute, execute_async
from .execute_batch import execute_batch, execute_batch_async
from .report import Outcome

_MAX_ATTEMPTS = 100


class LocalRun:
    def __init__(self, job: Job) -> None:
        self.job = job
        self.journal = Journal(job._task.journal or _wire.Journal())
        self.names = Names(job.id, self.journal)
        self.ending: BaseException | None = None

    def prepare(self) -> None:
        """It has nothing to read."""

    def before_continuing(self) -> None:
        """It has no earlier run."""

    def warn(self, text: str) -> None:
        self.job.log(text, level=logging.WARNING)

    def end(self, error: BaseException) -> BaseException:
        self.ending = self.ending or error
        return self.ending

    def give_way(self, error: Suspended) -> None:
        self.end(error)

    async def first(self, steps: Sequence[Step[Any]], blocking: bool) -> tuple[str, Any]:
        if self.ending is not None:
            raise self.ending
        try:
            for step in steps:
                self._begin(step)
            lengths = [await _length(step) for step in steps]
            step = steps[lengths.index(min(lengths))]
            if min(lengths) == math.inf:
                advice = "add the task, and use yard.drain() in a test"
                raise misuse(step.name, f"no signal can reach a direct call, nor a message; {advice}")
            self.journal.extend(await _entries(step, blocking))
            return step.called, step.outcome(self.journal)
        except StepFailed:
            raise
        except (Exception, Suspended) as error:
            self.ending = error
            raise

    async def conclude(self, error: BaseException | None, blocking: bool) -> None:
        if self.ending is not None and self.ending is not error:
            raise self.ending

    def _begin(self, step: Step[Any]) -> None:
        if error := nesting(self.job, step.name):
            raise error
        task = self.job._app.tasks.get(self.job.kind)
        if task and task.at_most_once:
            raise misuse(step.name, "a task with at_most_once cannot have steps")
        if isinstance(step, Continue):
            _direct.continue_with(self.job, step.successor())
            raise Suspended(step.name)
        self.names.resolve(step)
        self.journal.use(step.name, step.type, step.identity)


async def _length(step: Step[Any]) -> float:
    """Return how long a step would wait. Functions and children take no time."""
    if isinstance(step, Gather):
        step.checked(optional_delay, step.timeout)
    if isinstance(step, Gather | Add):
        step.digests()
        return 0
    if step.type in (RUN, FINISH):
        return 0
    length = _wire.seconds((await step.perform(True)).wait)
    return math.inf if length is None else length


async def _entries(step: Step[Any], blocking: bool) -> list[_wire.Step]:
    entry = _wire.Step(step.name, step.type, COMPLETED, former_name=step.former_name)
    if isinstance(step, Gather):
        return [entry, *[await _child(step.name, child, blocking) for child in step.children]]
    if isinstance(step, Add):
        handle = step.children[0].add() if blocking else await step.children[0].add_async()
        entry.task = _wire.Ref(handle.id, handle.queue, handle.key)
    elif step.type == RUN:
        for attempt in range(1, _MAX_ATTEMPTS + 1):
            record = await step.perform(blocking)
            if not record.error or record.not_retryable or 0 <= record.max_attempts <= attempt:
                break
        entry.state = FAILED if record.error else COMPLETED
        entry.value = record.value
        entry.error = record.error
    return [entry]


async def _child(name: str, child: Prepared[Any], blocking: bool) -> _wire.Step:
    task = child.task
    if task.pool is None:
        raise misuse(name, f"{task.kind} runs in another program, so a direct call cannot gather it")
    for job, successor in _direct.runs(task, child.handle.id):
        job._task.json = msgspec.Raw((successor or child).payload)
        outcome = await _execute(child, job, blocking)
    if outcome.verdict == "released":
        raise misuse(name, f"{task.kind} has snoozed, for which a direct call cannot wait")
    return _wire.Step(name, CHILD, FAILED if outcome.error else COMPLETED, outcome.result, outcome.error)


async def _execute(child: Prepared[Any], job: Job, blocking: bool) -> Outcome:
    if child.task._batching:
        return await _execute_batch(child, job, blocking)
    if child.task.is_async:
        work = execute_async(child.task, job, sys.maxsize)
        return asyncio.run(work) if blocking else await asyncio.create_task(work)
    if blocking:
        return contextvars.copy_context().run(execute, child.task, job, sys.maxsize)
    return await asyncio.to_thread(execute, child.task, job, sys.maxsize)


async def _execute_batch(child: Prepared[Any], job: Job, blocking: bool) -> Outcome:
    outcomes: dict[Job, Outcome] = {}
    arguments = child.task, [job], sys.maxsize, contextvars.copy_context().copy, outcomes.__setitem__
    if child.task.is_async and blocking:
        asyncio.run(execute_batch_async(*arguments))
    elif child.task.is_async:
        await execute_batch_async(*arguments)
    elif blocking:
        execute_batch(*arguments)
    else:
        await asyncio.to_thread(execute_batch, *arguments)
    return outcomes[job]
