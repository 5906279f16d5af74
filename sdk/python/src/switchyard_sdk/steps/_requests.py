"""The requests of a run, and what it asks of its worker."""

from __future__ import annotations

import abc
import contextvars
import itertools
import time
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from .. import _features, _reasons, _task_log, _threads, _wire
from .._adds._senders import Records
from .._encoded import _envelope, _info, _job_values
from ..errors import Cancelled, NotRetryable, ServerError
from . import _parts, _records
from ._journal import RUN, misuse

if TYPE_CHECKING:
    from ..job import Job

Answers = list[_wire.Item | BaseException]

FULL_DISK_PAUSE = 0.5
_PAUSE = 0.2
_MAX_LINGER = 60


class StepHost(abc.ABC):
    """A host whose jobs have leases."""

    outlasts_outages = True

    @abc.abstractmethod
    def stopping(self) -> bool:
        """Report whether handlers should give their tasks back between two steps."""

    @abc.abstractmethod
    def recording(self, job: Job) -> None:
        """Learn that the job's journal is about to change, or that its attempt has."""

    def disk_full(self, job: Job) -> None:  # noqa: B027
        """Learn that a step has to wait for space on the server's disks."""


class _Read(_wire.Message):
    journal: _wire.Journal


class Server:
    def __init__(self, job: Job, host: StepHost) -> None:
        self.parallel = False
        self.has_recorded_step = False
        self.detached = False
        """The run is over, and its host may have given its slot to another job."""
        self._job = job
        self._host = host
        self._client = job._app.client
        self._context = contextvars.copy_context()  # A token can depend on it.
        self._info = _wire.ServerInfo()
        self._features: Collection[str] = ()
        self._partition = _wire.partition_of(job._task)
        self._codecs = job._app._codecs
        if job._task.journal and not self._codecs:
            self._decode(job._task.journal.steps)

    def stopping(self) -> bool:
        return self._host.stopping()

    def raise_if_cancelled(self) -> None:
        if self.detached:
            raise Cancelled("lease_lost")
        self._job.raise_if_cancelled()

    def warn(self, text: str) -> None:
        _task_log.warn(self._job, text)

    def in_background(self, fn: Callable[[], None]) -> None:
        _threads.start(partial(self._context.copy().run, fn))

    def knows_features(self) -> bool:
        if not self._features and (info := self._client.known_server()):
            self._use(info)
        return bool(self._features)

    def read_features(self) -> None:
        if not self._features:
            self._use(self._retrying(self._client.describe_server))

    def _use(self, info: _wire.ServerInfo) -> None:
        self._info = info
        journal = self._job._task.journal
        is_ordered = journal is not None and journal.order is not None  # The description may predate an upgrade.
        features = [*info.features, *_features.OF_ORDERED_JOURNALS] if is_ordered else info.features
        self.parallel = _features.PARALLEL_WAITS in features
        self._features = features

    def has(self, feature: str) -> bool:
        return feature in self._features

    def require(self, feature: str) -> None:
        if not self.has(feature):
            raise self._client.transport.too_old(self._info, [feature])

    def record(self, records: list[_wire.Record], done: Callable[[Answers], None], here: bool) -> None:
        """Call `done` with the answers. Only with `here` does this wait for them."""
        if here:
            done(self._send(records, None))
        elif _order_matters(records) or _parts.is_large(records[0]) or not self._encodes_inline(records):
            self.in_background(lambda: done(self._send(records, None)))
        else:
            self._share(records, done)

    async def record_value(self, record: _wire.Record, blocking: bool) -> int:
        """Try to record the value of a function. Return its order, or 0 if it has to go through `record`."""
        if not self._encodes_inline([record]):
            return 0
        [spec] = self._encode([record])
        try:
            answer = self._sender().add(spec) if blocking else await self._sender().add_async(spec)
        except ServerError:
            self.raise_if_cancelled()
            return 0
        self._note(record, answer)
        return 0 if answer.step else answer.order

    def _share(self, records: list[_wire.Record], done: Callable[[Answers], None]) -> None:
        """Let records whose order does not matter go with those of other tasks, without a thread of their own."""
        answers: list[Any] = [None] * len(records)
        count = itertools.count(1)

        def answered(i: int, answer: _wire.Item | BaseException) -> None:
            answers[i] = answer
            if next(count) < len(answers):
                return
            if all(isinstance(one, _wire.Item) and self._decodes_inline(one) for one in answers):
                done(self._accept(records, answers))
            else:
                self.in_background(lambda: done(self._send(records, answers, specs)))

        try:
            specs = self._encode(records)
            sender = self._context.copy().run(self._sender)
        except (Exception, Cancelled) as error:
            done([error] * len(records))
            return
        sender.enqueue([(spec, _threads.Callback(partial(answered, i))) for i, spec in enumerate(specs)])

    def _send(self, records: list[_wire.Record], answers: Answers | None, specs: list[bytes] | None = None) -> Answers:
        """Send records in their order, and large gathers in parts."""
        try:
            large = next((i for i, record in enumerate(records) if _parts.is_large(record)), len(records))
            whole = records[:large]
            answers = self._exchange(whole, specs or self._encode(whole), answers) if whole else []
            # What follows a refused gather is sent again, because the gather takes back a suspension.
            large = next((i for i, answer in enumerate(answers) if _parts.was_too_large(records[i], answer)), large)
            answers = self._accept(records[:large], answers[:large])
            if large < len(records):
                answers += self._accept([records[large]], [self._send_large(records[large])])
                answers += self._send(records[large + 1 :], None)
            return answers
        except BaseException as error:
            return [error] * len(records)

    def _exchange(self, records: list[_wire.Record], specs: list[bytes], answers: Answers | None = None) -> Answers:
        """Repeat records until each has a final answer."""
        answers = answers or list(self._sender().send(specs))
        while again := self._to_repeat(records, answers):
            self._pause([answers[i] for i in again])
            for i, answer in zip(again, self._sender().send([specs[i] for i in again]), strict=True):
                answers[i] = answer
        return answers

    def _send_large(self, record: _wire.Record) -> _wire.Item | BaseException:
        count = len(record.children or ())
        if self.has(_features.LARGE_GATHERS):
            return _parts.send(self._complete([record])[0], self._send_part)
        if count > _parts.MAX_CHILDREN:
            return _parts.too_many(record.name, count)
        [answer] = self._exchange([record], self._encode([record]))
        return _parts.too_large(record) if _parts.was_too_large(record, answer) else answer

    def _send_part(self, part: _wire.Record) -> _wire.Item | BaseException:
        if self.detached:
            return Cancelled("lease_lost")
        [answer] = self._exchange([part], [_wire.encode(part)])
        is_last = part.children_offset + len(part.children or ()) == part.children_total
        if isinstance(answer, _wire.Item) and not is_last:
            self._note(part, answer)
        return answer

    def _sender(self) -> Records:
        return self._client.records(self._job.queue, self._partition)

    def _encode(self, records: list[_wire.Record]) -> list[bytes]:
        return list(map(_wire.encode, self._complete(records)))

    def _complete(self, records: list[_wire.Record]) -> list[_wire.Record]:
        """Encoding is part of the request. So it keeps the order of records, and the run is not idle meanwhile."""
        if self._codecs:
            encode = partial(_job_values.encode, self._codecs, self._job, sleep=self._sleep)
            step = _job_values.info_of(self._job, _info.STEP)
            records = [_records.encoded(record, step, encode) for record in records]
            records = [_records.with_stored_error(self._job, record) for record in records]
        if self.detached:
            raise Cancelled("lease_lost")
        self._host.recording(self._job)
        for record in records:
            record.lease_token = self._job._task.lease_token
            if self.parallel:
                record.journal_version = _features.JOURNAL_VERSION
            else:
                for child in record.children or ():
                    child.digest = ""
        return records

    def _sleep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.raise_if_cancelled()
            time.sleep(_PAUSE)

    def _encodes_inline(self, records: list[_wire.Record]) -> bool:
        return not self._codecs or all(map(self._codecs.encodes_inline, _records.values(records)))

    def _decodes_inline(self, answer: _wire.Item) -> bool:
        if not self._codecs or not answer.step:
            return True
        error = answer.step.error
        return all(map(self._codecs.decodes_inline, (answer.step.value, error.details if error else None)))

    def _decode(self, steps: list[_wire.Step]) -> None:
        """The scheduler gets only decoded entries, so the speed of a store cannot change their order."""
        if self._codecs:
            _job_values.decode_steps(self._codecs, steps, _job_values.deadline_of(self._job))
            return
        for step in steps:
            _envelope.warn_if_encoded(step.value, "the value of a step")

    def _to_repeat(self, records: list[_wire.Record], answers: Answers) -> list[int]:
        again = []
        for i, answer in enumerate(answers):
            if isinstance(answer, ServerError) and not (
                records[i].unrecorded or _parts.was_too_large(records[i], answer)
            ):
                if final := self._final(records[i].name, answer):
                    answers[i] = final
                else:
                    again.append(i)
        return again

    def _pause(self, errors: Sequence[object]) -> None:
        full = any(isinstance(error, ServerError) and error.reason == "DISK_FULL" for error in errors)
        if full:
            self._host.disk_full(self._job)
        time.sleep(FULL_DISK_PAUSE if full else _PAUSE)

    def _accept(self, records: list[_wire.Record], answers: Answers) -> Answers:
        for i, (record, answer) in enumerate(zip(records, answers, strict=True)):
            if not isinstance(answer, _wire.Item):
                continue
            self._note(record, answer)
            if answer.step:
                try:
                    self._decode([answer.step])
                except Exception as error:
                    answers[i] = error
        return answers

    def _note(self, record: _wire.Record, answer: _wire.Item) -> None:
        if self.detached:
            return
        self.has_recorded_step |= bool(record.name)
        if 0 < answer.attempt < self._job._task.attempt:
            self._job._task.attempt = answer.attempt
            self._host.recording(self._job)
        if answer.warning:
            self.warn(answer.warning)

    def read(self, page: str = "", after: int | None = None) -> _wire.Journal:
        """Return the journal from a page on, or the steps that have ended after an order."""
        fields = {} if after is None else {"after": after}
        whole = None
        while whole is None or page:
            part = self._retrying(partial(self._post, "journal", _Read, pageToken=page, **fields)).journal
            whole = whole or _wire.Journal(order=part.order)
            self._decode(part.steps)
            whole.steps += part.steps
            page = part.next_page_token
        return whole

    def resume(self, linger: float) -> None:
        try:
            self._post("resume", _wire.Message, linger=_wire.duration(min(linger, _MAX_LINGER)))
        except ServerError as error:
            self.warn(f"a branch was still busy when the task was suspended, and goes on only after a wait: {error}")

    def _post[T](self, action: str, into: type[T], **fields: object) -> T:
        transport = self._client.transport
        path = transport.path(self._job.queue, "/tasks:" + action)
        return transport.json("POST", path, {"leaseToken": self._job._task.lease_token, **fields}, into)

    def _retrying[T](self, request: Callable[[], T]) -> T:
        while True:
            try:
                return request()
            except ServerError as error:
                if final := self._final("", error):
                    raise final from None
            time.sleep(_PAUSE)

    def _final(self, name: str, error: ServerError) -> BaseException | None:
        """Return what the call raises, or None to try again."""
        from .._transport._http import retryable

        self.raise_if_cancelled()
        if error.reason in _reasons.LEASE_OVER:
            self._job._noticed = True
            return Cancelled("cancelled" if error.reason == "TASK_CANCELLED" else "lease_lost")
        if error.reason == "INVALID_STEP":
            return NotRetryable(error.message, type="InvalidStep")
        if error.reason == "REQUEST_TOO_LARGE":
            return misuse(name, f"{error.message}; to offload large values, see {_envelope.GUIDE}")
        passes = retryable(error) or error.reason in _reasons.MENDABLE
        return None if passes and self._host.outlasts_outages else error


def _order_matters(records: list[_wire.Record]) -> bool:
    return len(records) > 1 and not all(record.type == RUN and record.value for record in records)
