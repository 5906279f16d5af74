"""Looks after the tasks that the worker holds: renews their leases, notices cancellations and enforces time limits."""

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import msgspec

from .. import _reasons, _threads, _wire
from .._execution.execute import log_outcome
from .._execution.report import Outcome
from .._transport._http import Transport, retryable
from .._transport._pool import Interrupt
from .._wire import partition_of
from ..errors import CancelReason, ServerError
from ..task import Pool
from . import leases
from .leases import Lease, Timing
from .messages import WAITING, Hello
from .options import WorkerOptions
from .process import Process
from .reports import Reports, Spawn

log = logging.getLogger("switchyard.worker")

TICK = 0.1
# A watch cannot take in more leases. So new ones wait a little for each other, and all are regrouped now and then.
_WATCH_GAP = 0.25
_WATCH_WAIT = 5
# After a full disk has refused a step or checkpoint, the timeout starts anew when the next try should be over.
_NEXT_TRY = 1

TimedLease = tuple[Lease, Timing]


class LeaseManager:
    def __init__(
        self,
        transport: Transport,
        reports: Reports,
        spawn: Spawn,
        kill: Callable[[Process, Lease], None],
        hello: Hello,
        options: WorkerOptions,
        max_items: int,
        defers_timeouts: bool,
    ) -> None:
        self.leases: dict[str, Lease] = {}
        """By lease token, the oldest first."""
        self._transport = transport
        self._reports = reports
        self._spawn = spawn
        self._kill = kill
        self.kinds = {kind.name: kind for kind in hello.kinds}
        self._options = options
        self._max_items = max_items
        self._defers_timeouts = defers_timeouts
        self.unanswered: dict[str, tuple[Lease, bool]] = {}
        """The settled leases whose answer somebody waits for, and whether the hooks do."""
        self._hello = hello
        self._watched_at = 0.0
        self._untold: set[Lease] = set()
        """Those that have to stop once nobody debugs their process."""

    def settle(self, lease: Lease, outcome: Outcome) -> None:
        if not lease.reported:
            lease.reported = True
            self.leases.pop(lease.task.lease_token, None)
            if self._hello.has_hooks or lease.task.alone:
                self._expect_answer(lease, outcome)
            if outcome.hold:
                self._release_held(lease, outcome)
            if outcome.verdict == "stopped" or lease.stop:
                interrupted = outcome.verdict == "stopped"
                outcome = leases.settled(lease, outcome, self.kinds[lease.task.kind].at_most_once)
                if lease.stop not in ("cancelled", "lease_lost") and (interrupted or lease.stop == "timeout"):
                    log_outcome(lease.subscription.queue, lease.task, outcome)
            self._reports.add(lease.subscription.queue, lease.task, outcome)

    def stop(self, lease: Lease, reason: CancelReason) -> None:
        if lease.stop or lease.reported:
            return
        lease.stop = reason
        lease.stopped_at = time.monotonic()
        log.log(
            logging.INFO if reason == "cancelled" else logging.WARNING,
            "stopping %s %s: %s",
            lease.task.kind,
            lease.task.id,
            reason,
        )
        if lease.process and lease.process.debugging:  # It would interrupt the prompt.
            self._untold.add(lease)
        elif lease.process:
            lease.process.stop(lease, reason)

    async def begin(self, lease: Lease) -> bool:
        """Start the attempt of a suspect. There is no retry, after which the start of its timeout would be unknown."""
        transport = self._transport
        path = transport.path(lease.subscription.queue, "/tasks:extend")
        body = _wire.encode({"extensions": [{"leaseToken": lease.task.lease_token, "begin": True}]})
        try:
            data = await _threads.call(lambda: transport.request("POST", path, body, interrupt=Interrupt()))
            return [item.error for item in msgspec.json.decode(data, type=_wire.Items).results] == [None]
        except ServerError, msgspec.DecodeError:
            return False

    def release_waiting(self) -> None:
        for lease in self.leases.values():
            self.timing(lease).start_by = 0

    def release_unassigned(self, pool: Pool) -> None:
        for lease in self.leases.values():
            if lease.subscription.pool == pool and not lease.process:
                self.timing(lease).start_by = 0

    def progress(self, reports: Mapping[str, _wire.Progress]) -> None:
        for token, progress in reports.items():
            if lease := self.leases.get(token):
                t = self.timing(lease)
                t.progress = progress
                t.progress_sent = False

    def sweep(self, now: float) -> None:
        renew: defaultdict[str, list[TimedLease]] = defaultdict(list)
        watch: defaultdict[str, list[TimedLease]] = defaultdict(list)
        progress: defaultdict[str, list[TimedLease]] = defaultdict(list)
        may_watch = now >= self._watched_at + _WATCH_GAP
        if self._untold:
            self._tell_after_debugging(now)
        for lease in list(self.leases.values()):
            if lease.timing is None and now < lease.received - lease.filled_for + TICK:
                continue
            t = self.timing(lease)
            queue = lease.subscription.queue
            self._step(lease, t, now)
            if lease.reported:
                continue
            if now >= t.renew_at:
                # A server forgets progress when it restarts.
                t.renew_at = now + t.interval
                t.progress_sent = False
                renew[queue].append((lease, t))
            if may_watch and not t.watched and not lease.stop:
                t.watched = True
                self._watched_at = now
                watch[queue].append((lease, t))
            if t.progress and not t.progress_sent and not t.progress_sending:
                t.progress_sent = t.progress_sending = True
                progress[queue].append((lease, t))
        for queues, send in ((renew, self._renew), (watch, self._watch), (progress, self._report_progress)):
            for queue, timed in queues.items():
                for start in range(0, len(timed), self._max_items):
                    self._spawn(send(queue, timed[start : start + self._max_items]))

    def timing(self, lease: Lease) -> Timing:
        if lease.timing is None:
            lease.timing = leases.timing(lease, self.kinds[lease.task.kind].timeout or self._options.default_timeout)
        return lease.timing

    def _expect_answer(self, lease: Lease, outcome: Outcome) -> None:
        if outcome.verdict == "completed" and not lease.stop:
            for_hooks = self._hello.hooks_want_completions
        else:
            never_started = outcome.verdict == "released" and outcome.delay is None and lease.stop != "timeout"
            for_hooks = self._hello.has_hooks and not never_started
        if for_hooks or lease.task.alone:
            self.unanswered[lease.task.lease_token] = lease, for_hooks

    def _release_held(self, holder: Lease, outcome: Outcome) -> None:
        for lease in self.leases.values():
            covered = outcome.hold != "key" or lease.task.fairness_key == holder.task.fairness_key
            if covered and lease.subscription.queue == holder.subscription.queue:
                self.timing(lease).start_by = 0
                if lease.process:
                    lease.process.skip(lease)

    def _tell_after_debugging(self, now: float) -> None:
        for lease in [x for x in self._untold if not (x.process and x.process.debugging) or x.reported]:
            self._untold.remove(lease)
            if lease.process and lease.stop and not lease.reported:
                lease.stopped_at = now
                lease.process.stop(lease, lease.stop)

    def _pause(self, lease: Lease, t: Timing, now: float) -> None:
        """Somebody debugs its process, so its time starts anew afterwards."""
        lease.stopped_at = now
        if lease.task.timeout and not self._defers_timeouts:
            return
        lease.received = now
        if not t.paused:
            t.paused = True
            t.renew_at = now

    def _step(self, lease: Lease, t: Timing, now: float) -> None:
        process = lease.process
        if process and process.debugging and process.scoreboard.state[lease.slot] != WAITING:
            self._pause(lease, t, now)
            return
        t.paused = False
        if process and process.scoreboard.disk_full[lease.slot]:
            process.scoreboard.disk_full[lease.slot] = False
            lease.received = now + _NEXT_TRY
        step = leases.next_step(
            lease, t, process.scoreboard.state[lease.slot] if process else WAITING, now, self._options.kill_after
        )
        if step == "timeout" or step == "lease_lost":
            self.stop(lease, step)
        elif step == "release":
            if process:
                process.stuck[lease.subscription.pool] += lease.weight
            elif not lease.quarantined:
                lease.subscription.waiting.remove(lease)
            self.settle(lease, Outcome(lease.slot, "released"))
        elif step == "skip" and process:
            process.skip(lease)
        elif lease.stop and leases.batch_goes_on(lease):
            return
        elif process and not process.killed and leases.is_blocked(lease, process, now):
            process.frozen = True
            self._kill(process, lease)
        elif step == "kill" and process:
            self._kill(process, lease)

    async def _renew(self, queue: str, timed: list[TimedLease]) -> None:
        parts: defaultdict[str, list[TimedLease]] = defaultdict(list)
        for lease, t in timed:
            parts[partition_of(lease.task) if t.renewal_failed else ""].append((lease, t))
        for part in parts.values():
            self._spawn(self._renew_together(queue, part))

    async def _renew_together(self, queue: str, timed: list[TimedLease]) -> None:
        sent = time.monotonic()
        interval = min(t.interval for _, t in timed)
        extensions = [_extension(lease, t) for lease, t in timed]
        answers = await self._send(queue, "extend", "extensions", extensions, sent + min(interval, 5))
        for (lease, t), answer in zip(timed, answers, strict=True):
            t.renewal_failed = isinstance(answer, ServerError)
            if not isinstance(answer, ServerError):
                t.expires = max(t.expires, sent + t.lease_time)
            elif not self._ended(lease, t, answer):
                t.renew_at = min(t.renew_at, sent + 0.5)

    async def _watch(self, queue: str, timed: list[TimedLease]) -> None:
        tokens = [lease.task.lease_token for lease, _ in timed]
        answers = await self._send(
            queue, "watch", "leaseTokens", tokens, time.monotonic() + _WATCH_WAIT + 2, _WATCH_WAIT
        )
        for (lease, t), answer in zip(timed, answers, strict=True):
            t.watched = False
            if isinstance(answer, ServerError):
                self._ended(lease, t, answer)

    async def _report_progress(self, queue: str, timed: list[TimedLease]) -> None:
        reports = [{"leaseToken": lease.task.lease_token, "progress": t.progress} for lease, t in timed]
        await self._send(queue, "progress", "reports", reports, time.monotonic() + 2)
        for _, t in timed:
            t.progress_sending = False

    def _ended(self, lease: Lease, t: Timing, error: ServerError) -> bool:
        """Stop the handler if the error says that its lease is over."""
        if error.reason in ("TASK_CANCELLED", "QUEUE_NOT_FOUND"):
            self.stop(lease, "cancelled")
        elif error.reason in _reasons.LEASE_OVER:
            paused = lease.quarantined or (lease.deferred and not lease.process)
            late = not paused and time.monotonic() >= lease.received + t.timeout
            self.stop(lease, "timeout" if late else "lease_lost")
        elif not retryable(error):
            log.debug("cannot renew or watch %s: %s", lease.task.id, error)
        return lease.stop is not None

    async def _send(
        self, queue: str, action: str, field: str, items: Sequence[Any], deadline: float, wait: float = 0
    ) -> Iterable[_wire.Item | ServerError]:
        path = self._transport.path(queue, "/tasks:" + action)
        more = {"wait": _wire.duration(wait)} if wait else {}
        return await _threads.call(
            lambda: self._transport.batch(
                path, items, lambda items: _wire.encode({field: items, **more}), wait=wait, deadline=deadline
            )
        )


def _extension(lease: Lease, t: Timing) -> dict[str, str]:
    if t.paused and lease.task.timeout:  # The pause may last until just before the next renewal.
        return {"leaseToken": lease.task.lease_token, "deferTimeout": _wire.duration(t.timeout + t.interval)}
    if lease.deferred and lease.task.timeout:
        return {"leaseToken": lease.task.lease_token, "deferTimeout": lease.task.timeout}
    return {"leaseToken": lease.task.lease_token}
