"""The messages of the HTTP API, as far as this package reads them."""

import copy
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import msgspec
from msgspec import Raw

from ._json._times import datetime
from ._json._values import as_base

NOTHING = Raw()

FAILURE_HEADER = "switchyard-failure"
# These two are notes from a producer to a worker of this package. Applications do not see them.
APP_HEADER = "switchyard-app"
KINDS_HEADER = "switchyard-parent-kinds"


def _base_value(value: object) -> object:
    """Options, names and progress come from the application, and msgspec writes no subclass of `str` and the like."""
    base = as_base(value)
    if base is value:
        raise TypeError(f"the type {type(value).__qualname__} cannot be written as JSON")
    return base


encode = msgspec.json.Encoder(enc_hook=_base_value).encode


def visible(headers: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name not in (APP_HEADER, KINDS_HEADER)}


def duration(value: float | timedelta) -> str:
    return f"{value.total_seconds() if isinstance(value, timedelta) else value:.6f}s"


def seconds(text: str | None) -> float | None:
    return float(text.removesuffix("s")) if text else None


class Message(msgspec.Struct, rename="camel", omit_defaults=True, gc=False):
    pass


class Value(Message):
    """A payload, result or checkpoint, in one of three forms."""

    json: Raw = NOTHING
    text: str | None = None
    payload: bytes | None = None

    def data(self) -> bytes | Raw:
        """Return the bytes, which hold JSON if their writer follows the convention."""
        return self.json or (self.text.encode() if self.text is not None else self.payload or b"")

    def decode(self) -> Any:
        """Return the JSON value, or else the text or the bytes."""
        if self.json:
            return msgspec.json.decode(self.json)
        return self.text if self.text is not None else self.payload

    def _is_present(self) -> bool:
        return bool(self.json or self.text or self.payload)

    def _assign(self, other: Value) -> None:
        self.json = other.json
        self.text = other.text
        self.payload = other.payload


class Unreadable(Value):
    """Stands for a value that the app's codecs cannot decode. Reading it raises their error."""

    error: Any = None

    @classmethod
    def because(cls, error: Exception) -> Unreadable:
        # Only copies are kept and raised. A traceback would make a cycle, and messages are hidden from the collector.
        return cls(error=copy.copy(error))

    def data(self) -> bytes | Raw:
        raise copy.copy(self.error)

    def decode(self) -> Any:
        return self.data()


def plain_or_error(value: Value | None) -> tuple[Any, str]:
    if isinstance(value, Unreadable):
        return None, str(value.error)
    return value.decode() if value else None, ""


class Ref(Message):
    id: str
    queue: str = ""
    key: str = ""


class ItemError(Message):
    reason: str = ""
    message: str = ""
    retry_after: str | None = None


class Refusal(Message):
    reason: str
    message: str = ""
    metadata: dict[str, str] = {}


class Progress(Message):
    """How far an attempt has come."""

    fraction: float | None = None
    text: str = ""
    updated_at: str = ""


class ErrorParts(Message):
    type: str = ""
    message: str = ""
    stack: str = ""
    details: Value | None = None


class Attempt(Message):
    number: int = 0
    started_at: datetime | None = None
    ended_at: datetime | None = None
    worker_identity: str = ""
    worker_version: str = ""
    error: str = ""
    error_type: str = ""


class Redrive(Message):
    redriven_at: datetime | None = None
    attempts: int = 0


class EarlierAttempts(Message):
    attempts: list[Attempt] = []
    redrives: list[Redrive] = []


class Death(Message):
    queue: str = ""
    attempts: int = 0
    error: str = ""


class RunInfo(Message):
    """A summary of a task's journal."""

    steps: int = 0
    waits: int = 0
    bytes: int = 0
    unread_messages: int = 0
    warning: str = ""
    """Set if the journal is near one of its limits."""
    unrecorded_step: str = ""
    """Its function has run, but its value could not be recorded. A redrive repeats its effect."""
    standing_failure: str = ""
    """The step of whose failure the task has died, if a redrive would not try it again."""
    caught_failure: str = ""
    """The first failed step that a redrive would not try again, if the task has died of its handler's own error."""
    worker_warnings: list[str] = []
    """The last 10, such as of a stored field that the code no longer reads."""


class Sent(Message):
    """What has become of a message."""

    state: str = ""
    """That of the task before the message."""
    already_sent: bool = False
    received: bool = False
    """It has ended a wait."""
    unread: int = 0

    def __post_init__(self) -> None:
        self.state = self.state.removeprefix("TASK_STATE_").lower()


class Signaled(Message):
    """What has become of a signal. It is false if it is late."""

    state: str = ""
    """That of the task before the signal."""
    already_sent: bool = False
    received: bool = False
    """It has ended a wait. If it is neither received nor late, it is kept for a wait that has not begun."""
    late: bool = False
    """Its wait has timed out or lost a race. For an address, also: the task has continued or ended."""
    contested: bool = False
    """It is received, but another step had ended first. If the handler's own code races the two, it has lost."""

    def __post_init__(self) -> None:
        self.state = self.state.removeprefix("TASK_STATE_").lower()

    def __bool__(self) -> bool:
        return not self.late

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        """Let `dict(signaled)` work. FastAPI relies on that."""
        return iter(msgspec.structs.asdict(self).items())


class TaskInfo(Value, kw_only=True):
    """What the server knows of a task. `decode()` returns its arguments."""

    id: str
    queue: str = ""
    kind: str = ""
    key: str = ""
    state: str = ""
    """delayed, held, ready, leased, retrying, completed, dead, cancelled, expired, moved or superseded."""
    headers: dict[str, str] = {}
    priority: int = 0
    attempt: int = 0
    max_attempts: int = 0
    attempts: list[Attempt] = []
    added_at: datetime | None = None
    run_at: datetime | None = None
    completed_at: datetime | None = None
    dead_at: datetime | None = None
    last_error: str = ""
    error_headline: str = ""
    error_parts: ErrorParts | None = None
    death: Death | None = None
    dead_letter_queue: str = ""
    progress: Progress | None = None
    result: Value | None = None
    result_state: str = ""
    step: str = ""
    """The one at which it waits, or has last failed."""
    run: RunInfo | None = None
    children_inherit: bool = False
    cost: dict[str, float] = {}
    failure_handler: Ref | None = None
    """The one that was added for its last death."""
    failed_task: Ref | None = None
    """For a failure handler."""
    failure_handled: bool = False
    """It is dead, and its caller has gone on or its failure handler has run. Only `Handle.info` sets it."""
    ended_at: datetime | None = None
    earlier: EarlierAttempts | None = None
    """What came before a redrive or a step, where `attempts` begins anew. Only `Handle.info` sets it."""
    value_error: str = ""
    """Why the app's codecs cannot decode the arguments or the result. `decode()` of that value then raises."""

    def __post_init__(self) -> None:
        self.state = self.state.removeprefix("TASK_STATE_").lower()
        self.headers = visible(self.headers)

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        """Let `dict(info)` return plain values. FastAPI relies on that."""
        for name, value in msgspec.structs.asdict(self).items():
            if name not in Value.__struct_fields__ and not isinstance(value, Unreadable):
                yield name, _plain(value)
        if not isinstance(self, UnreadableTask):
            yield "args", msgspec.to_builtins(self.decode())


class UnreadableTask(TaskInfo, kw_only=True):
    """A task whose arguments cannot be decoded."""

    unreadable: Unreadable

    def data(self) -> bytes | Raw:
        return self.unreadable.data()

    def decode(self) -> Any:
        return self.unreadable.decode()


def _plain(value: Any) -> Any:
    if isinstance(value, Value):
        return msgspec.to_builtins(value.decode())
    if isinstance(value, Message):
        return {name: _plain(part) for name, part in msgspec.structs.asdict(value).items()}
    return [_plain(part) for part in value] if isinstance(value, list) else msgspec.to_builtins(value)


class StepDetails(Message):
    attempts: int = 0
    started_at: datetime | None = None
    ended_at: datetime | None = None
    deadline: datetime | None = None
    addressee: str = ""


class Step(Message):
    name: str = ""
    type: str = ""
    state: str = ""
    value: Value | None = None
    error: ErrorParts | None = None
    epoch: int = 0
    signal: str = ""
    task: Ref | None = None
    details: StepDetails | None = None
    order: int = 0
    digest: str = ""
    failures: int = 0
    elapsed: str | None = None
    former_name: str = ""


class Journal(Message):
    steps: list[Step] = []
    next_page_token: str = ""
    epoch: int = 0
    order: int | None = None
    linger: str | None = None


class Child(Message):
    task: dict[str, Any]
    queue: str = ""
    digest: str = ""


class Record(Message):
    """The server has a fast path for those with only the first five fields."""

    lease_token: str = ""
    name: str = ""
    value: Value | None = None
    elapsed: str | None = None
    journal_version: int = 0
    type: str = "STEP_TYPE_RUN"
    error: ErrorParts | None = None
    not_retryable: bool = False
    after_failure: bool = False
    wait: str | None = None
    signals: list[str] | None = None
    children: list[Child] | None = None
    ignore_failures: bool = False
    suspend_after: int | None = None
    abandoned: bool = False
    max_attempts: int = 0
    attempt: int = 0
    retry: dict[str, Any] | None = None
    unrecorded: bool = False
    rivals: list[str] | None = None
    former_name: str = ""
    children_total: int = 0
    children_offset: int = 0
    warnings: list[str] | None = None


class Line(Message):
    text: str
    level: str
    time: datetime
    step: str = ""
    step_attempt: int = 0


class Item(Message):
    """The result of one item of any batch."""

    error: ItemError | None = None
    id: str = ""
    already_added: bool = False
    merged: bool = False
    warning: str = ""
    task: TaskInfo | None = None
    done: bool = False
    state: str = ""
    step: Step | None = None
    order: int = 0
    attempt: int = 0
    unread_messages: int = 0


class Items(Message):
    results: list[Item] = []


class Leased(Value, kw_only=True):
    id: str
    kind: str
    lease_token: str
    lease_deadline: datetime
    added_at: datetime | None = None
    attempt: int = 1
    max_attempts: int = 0
    headers: dict[str, str] = {}
    key: str = ""
    priority: int = 3
    last_error: str = ""
    timeout: str | None = None
    checkpoint: Value | None = None
    after: list[Ref] = []
    after_incomplete: bool = False
    fairness_key: str = ""
    suspect: bool = False
    alone: bool = False
    journal: Journal | None = None
    batch: int | None = None
    """The tasks of one poll that have the same number count as one request in their limit."""


def partition_of(task: Leased) -> str:
    """A request fails as a whole if one of its partitions is down, so requests are divided by this."""
    return task.lease_token[:8]


class Polled(Message):
    tasks: list[Leased] = []
    server_time: datetime | None = None
    completed: Items | None = None
    abandon: bool = False


decode_polled = msgspec.json.Decoder(Polled).decode


class Spec(Message):
    """What decides the partition of a task."""

    id: str = ""
    key: str = ""
    unique: Raw = NOTHING


class Add(Message):
    tasks: list[Spec] = []


class Hint(Message):
    owners: list[str] = []


class Hinted(Message):
    """The answer to an add or a poll."""

    hint: Hint | None = None


class Limits(Message):
    batch_items: int = 1000
    poll_tasks: int = 1000
    result_bytes: int = 1 << 20


class ServerInfo(Message):
    version: str = ""
    node: str = ""
    features: list[str] = []
    pending_features: list[str] = []
    limits: Limits = msgspec.field(default_factory=Limits)
