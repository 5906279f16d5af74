"""An explicit batch of adds, in which each task gets the outcome of its own partition."""

from collections import defaultdict
from collections.abc import Callable, Sequence

import msgspec

from .. import _reasons, _wire
from .._transport._history import History
from .._transport._http import MAYBE_ONE_ITEM, Transport, retryable
from ..errors import ServerError
from ._sizes import Answer, fitting


class _Links(msgspec.Struct):
    """What ties a task to earlier ones."""

    id: str = ""
    key: str = ""
    unique: dict[str, object] = {}
    after: list[_wire.Ref] = []
    batch: _wire.Ref | None = None

    def own(self) -> list[tuple[str, object]]:
        names = [("id", self.id), ("key", self.key), ("unique", self.unique.get("value"))]
        return [name for name in names if name[1]]

    def needed(self) -> list[tuple[str, object]]:
        return [*self.own(), *(("id", ref.id) for ref in (*self.after, self.batch) if ref)]


_decode_links = msgspec.json.Decoder(_Links).decode


class BatchAdd:
    def __init__(
        self, transport: Transport, path: str, body: Callable[[Sequence[bytes]], bytes], specs: Sequence[bytes]
    ) -> None:
        self._transport = transport
        self._path = path
        self._body = body
        self._specs = specs
        self._answers: dict[int, Answer] = {}
        self._item_errors = False
        self._history = History()
        """That of the request in progress, without the errors of single tasks."""
        self._unavailable: dict[tuple[str, object], ServerError] = {}
        """The IDs, keys and unique values of tasks that later ones must not overtake."""

    def run(self) -> list[Answer]:
        """Add the tasks in their order. Once the whole server is away, the rest are not tried."""
        total = len(self._specs)
        end = 0
        while end < total:
            start = end
            end += fitting(self._specs[i] for i in range(start, total))
            errors = self._send([i for i in range(start, end) if not self._hold_back(i)])
            if end - 1 in errors and not self._item_errors:
                self._answers |= dict.fromkeys(range(end, total), errors[end - 1])
                break
            for i, error in errors.items():
                self._unavailable |= dict.fromkeys(_decode_links(self._specs[i]).own(), error)
        return [self._answers[i] for i in range(total)]

    def _hold_back(self, i: int) -> bool:
        if not self._unavailable:
            return False
        links = _decode_links(self._specs[i])
        for name in links.needed():
            if error := self._unavailable.get(name):
                self._answers[i] = error
                self._unavailable |= dict.fromkeys(links.own(), error)
                return True
        return False

    def _send(self, tasks: list[int]) -> dict[int, ServerError]:
        """Retry until the deadline, and return the errors of the tasks that are still unavailable."""
        deadline = self._transport.deadline()
        retries = self._transport.retries(self._path, deadline)
        self._history = History()
        task_errors: defaultdict[int, list[ServerError]] = defaultdict(list)
        while tasks:
            errors = {}
            for i, answer in zip(tasks, self._try(tasks, deadline), strict=True):
                self._note(i, answer)
                if isinstance(answer, ServerError) and retryable(answer):
                    errors[i] = answer
                    task_errors[i].append(answer)
            if errors and not retries.wait(errors.values()):
                for i in errors:
                    if isinstance(kept := self._answers[i], ServerError):
                        self._answers[i] = self._history.with_errors(task_errors[i]).explain(kept)
                return errors
            tasks = list(errors)
        return {}

    def _try(self, tasks: list[int], deadline: float) -> list[Answer]:
        body = self._body([self._specs[i] for i in tasks])
        if self._item_errors:
            body = b'{"itemErrors":true,' + body[1:]
        try:
            data = self._transport.request(
                "POST", self._path, body, deadline=deadline, once=True, history=self._history
            )
            answers = self._transport.answers(data, len(tasks))
        except ServerError as error:
            return self._failed(tasks, deadline, error)
        for i, answer in zip(tasks, answers, strict=True):
            if isinstance(answer, ServerError) and _is_final(answer):
                self._answers.pop(i, None)
        return answers

    def _failed(self, tasks: list[int], deadline: float, error: ServerError) -> list[Answer]:
        if error.metadata.get("item_errors") == "true" and not self._item_errors:
            self._item_errors = True
            self._answers |= dict.fromkeys(tasks, error)
            return self._try(tasks, self._transport.deadline())
        if len(tasks) > 1 and error.reason in MAYBE_ONE_ITEM:
            half = len(tasks) // 2
            return self._try(tasks[:half], deadline) + self._try(tasks[half:], deadline)
        return [error] * len(tasks)

    def _note(self, i: int, answer: Answer) -> None:
        """A refusal of one try does not undo an earlier one."""
        if isinstance(answer, _wire.Item) or _is_uncertain(answer) or not _is_uncertain(self._answers.get(i)):
            self._answers[i] = answer


def _is_uncertain(answer: Answer | None) -> bool:
    return isinstance(answer, ServerError) and (answer.reason in _reasons.INTERRUPTED or answer.reason == "UNAVAILABLE")


def _is_final(item_error: ServerError) -> bool:
    """Report whether the server has judged the task itself, so that no earlier try can have added it."""
    return not retryable(item_error) and item_error.reason not in _reasons.MENDABLE
