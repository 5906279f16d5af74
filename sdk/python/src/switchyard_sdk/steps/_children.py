"""The steps that start other tasks, or their own task anew."""

from collections.abc import Callable
from typing import Any, NoReturn

from .. import _features, _wire
from ..handle import Handle
from ..job import Job
from ..task import Prepared
from . import _digests, _types
from ._journal import ADD, CONTINUE, FAILED, GATHER, Journal, misfit, misuse
from ._step import Step
from ._waits import optional_delay

_NOT_FOR_CHILDREN = {"id", "unique", "after", "batch", "batch_size"}


class Parent[R](Step[R]):
    def __init__(self, job: Job, name: str, children: list[Prepared[Any]]) -> None:
        super().__init__(job, name)
        self.children = children
        self._digests: list[str] = []

    async def perform(self, blocking: bool) -> _wire.Record:
        recorded = self.job.steps._run.journal.children.get(self.name, [])  # After a redrive, or a part of them.
        digests = self._keyed_digests(recorded)
        order = _digests.arrange(digests, [entry.digest for entry in recorded]) if recorded else range(len(digests))
        pairs = ((self.children[i], digests[i]) for i in order)
        return _wire.Record(children=[_wire.Child(_spec(child), child.task.queue, digest) for child, digest in pairs])

    def digests(self) -> list[str]:
        """Check the children, and identify them as they were before any middleware."""
        self._digests = self._digests or [_digests.digest(self._check(child)) for child in self.children]
        return self._digests

    def _keyed_digests(self, entries: list[_wire.Step]) -> list[str]:
        return _digests.keyed(self.job._app._codecs, self.digests(), [entry.digest for entry in entries])

    def _check(self, child: object) -> Prepared[Any]:
        if not isinstance(child, Prepared):
            raise misuse(self.name, f"expected what task.prepare(...) returns, got {type(child).__name__}")
        if child.task.sticky_worker or child.task.fields.keys() & _NOT_FOR_CHILDREN:
            raise misuse(self.name, "a child cannot have `id`, `unique`, `after`, `sticky_worker` or a batch")
        if not isinstance(child.task.transaction, str | None):  # That of Django is a default for all tasks.
            raise misuse(self.name, "a child is added with its step, so it cannot have a `transaction`")
        if child.task.app._codecs and not self.job._app._codecs:
            raise misuse(self.name, "the App of a child has value_codecs, so that of its parent needs them too")
        return child

    def _match(self, entries: list[_wire.Step]) -> list[_wire.Step]:
        if len(entries) != len(self.children):
            raise misfit(self.name, f"it had {len(entries)} children, and now has {len(self.children)}")
        places, changed = _digests.match(self._keyed_digests(entries), [entry.digest for entry in entries])
        if changed:
            problem = f"the kind or arguments of {changed} of its children have changed, so they go by position"
            self.job.steps._run.warn(f'step "{self.name}": {problem}; compute them in a step')
        return [entries[place] for place in places]


class Gather(Parent[list[Any]]):
    type = GATHER

    def __init__(
        self, job: Job, name: str, children: list[Prepared[Any]], timeout: object, return_exceptions: bool
    ) -> None:
        super().__init__(job, name, children)
        self.timeout = timeout
        self._return_exceptions = bool(return_exceptions)

    async def perform(self, blocking: bool) -> _wire.Record:
        wait = self.checked(optional_delay, self.timeout)
        record = await super().perform(blocking)
        record.wait = wait
        record.ignore_failures = self._return_exceptions
        return record

    def value(self, entry: _wire.Step, journal: Journal) -> list[Any]:
        recorded = self._match(journal.children.get(self.name, []))
        results = list(map(self._result, self.children, recorded, strict=True))
        codecs = (child.task.signature.codecs[1] for child in self.children)
        _types.check_fields(self.job, (pair for pair in zip(recorded, codecs, strict=True) if pair[0].state != FAILED))
        return results

    def _result(self, child: Prepared[Any], entry: _wire.Step) -> Any:
        if entry.state != FAILED:
            return _types.parse(entry, child.task.signature.codecs[1], self.job._app)
        if self._return_exceptions:
            return self.failure(entry)
        raise self.failure(entry)


class Add(Parent[Handle[Any]]):
    type = ADD

    def value(self, entry: _wire.Step, journal: Journal) -> Handle[Any]:
        if not (ref := entry.task):
            raise misfit(self.name, "its record names no task")
        self._match([entry])
        return Handle(self.job._app, ref.queue, ref.id, ref.key, self.children[0].task.signature.codecs[1])


class Continue(Step[NoReturn]):
    type = CONTINUE
    feature = _features.PARALLEL_WAITS

    def __init__(self, job: Job, args: Any, kwargs: Any, new_names: Callable[[], list[str]]) -> None:
        super().__init__(job, "continue_as_new")
        self._new_names = new_names
        self._args = args
        self._kwargs = kwargs

    def successor(self) -> Prepared[Any]:
        task = self.job._app.tasks[self.job.kind]
        prepare = (task._adapter or task).using(headers=None).prepare  # The task keeps the headers that it has.
        return self.checked(lambda args: prepare(*args, **self._kwargs), self._args)

    async def perform(self, blocking: bool) -> _wire.Record:
        spec = _spec(self.successor())
        if self.job._streams:  # The lease ends with the continuation.
            await self.job._streams.flush(blocking)
        content = _wire.Child({k: spec[k] for k in ("kind", "json", "headers") if k in spec})
        return _wire.Record(children=[content], signals=self._new_names() or None)

    def value(self, entry: _wire.Step, journal: Journal) -> NoReturn:
        raise AssertionError("a continuation has no entry")


def _spec(prepared: Prepared[Any]) -> dict[str, Any]:
    with prepared._middleware():
        return prepared._spec()
