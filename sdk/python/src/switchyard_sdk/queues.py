"""Managing queues and schedules. These calls block; in a coroutine, use `asyncio.to_thread`."""

from __future__ import annotations

import builtins
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypedDict, Unpack
from urllib.parse import quote, urlencode

import msgspec

from . import _rules, _strict, _wire, options
from ._encoded import _views
from ._ids import new_id
from .errors import ServerError
from .handle import Handle
from .options import Duration, Retry

if TYPE_CHECKING:
    from .app import App


class QueueSettings(TypedDict, total=False):
    """The settings of a queue. None stands for the default."""

    lease_time: Duration | None
    max_attempts: int | None
    retry: Retry | None
    timeout: Duration | None
    time_to_live: Duration | None
    keep_result: Duration | None
    keep_completed: Duration | None
    keep_completed_bytes: int | None
    partitions: int | None
    rate_limit: float | None
    rate_burst: int | None
    """How many tasks `rate_limit` lets through at once; by default those of one second."""
    fairness_rate_limit: float | None
    """The rate of each `fairness_key`."""
    key_rate_limit: float | None
    """Deprecated: the same as `fairness_rate_limit`."""
    limit: str | None
    """The name of a limit that it shares with other queues; see `App.limits`."""
    breaker: bool | None
    """When task after task fails, only probes are delivered until one succeeds. With `limit`, set it on the limit."""
    concurrency: int | None
    key_concurrency: int | None
    ordered: bool | None
    skip_dead: bool | None
    dead_max_age: Duration | None
    dead_max_count: int | None
    dead_letter_queue: str | None
    limit_dead_runs: bool | None
    """With `dead_letter_queue`, the limits of dead tasks apply to those that stay because they have steps."""
    max_length: int | None
    drop_oldest: bool | None
    max_dependents: int | None
    fairness_keys: Iterable[Mapping[str, Any]] | None
    """This and the next two are written as in the HTTP API."""
    key_overrides: Iterable[Mapping[str, Any]] | None
    scaling: Mapping[str, Any] | None


_RULES: dict[str, _rules.Rule] = {
    name: rule
    for rule, names in (
        (_rules.duration, "lease_time timeout time_to_live keep_result keep_completed dead_max_age"),
        (_rules.integer, "max_attempts keep_completed_bytes partitions concurrency key_concurrency"),
        (_rules.integer, "dead_max_count max_length max_dependents rate_burst"),
        (_rules.number, "rate_limit key_rate_limit fairness_rate_limit"),
        (_rules.flag, "ordered skip_dead drop_oldest limit_dead_runs breaker"),
        (_rules.text, "dead_letter_queue limit"),
        (options.retry, "retry"),
        (list, "fairness_keys key_overrides"),
        (dict, "scaling"),
    )
    for name in names.split()
}


def _config(settings: QueueSettings) -> dict[str, Any]:
    """Return the settings as the server takes them, with None for the defaults."""
    config = dict.fromkeys(settings) | _rules.render(settings, _RULES)
    if config.get("key_rate_limit") is not None:
        _strict.warn("key_rate_limit limits each `fairness_key`, not each `key`; call it fairness_rate_limit")
    if "fairness_rate_limit" in config:
        config["key_rate_limit"] = config.pop("fairness_rate_limit")
    return config


class Counts(_wire.Message):
    ready: int = 0
    delayed: int = 0
    """It does not include `retrying`."""
    retrying: int = 0
    held: int = 0
    leased: int = 0
    dead: int = 0


class QueueInfo(msgspec.Struct, frozen=True):
    """A queue's state and the counts of its tasks."""

    name: str
    paused: bool
    counts: Counts
    details: dict[str, Any]
    """All that the HTTP API returns, such as `settings`, `stats` and `pollers`."""


def _info(entry: dict[str, Any]) -> QueueInfo:
    counts = msgspec.convert(entry.get("counts") or {}, Counts, strict=False)
    return QueueInfo(entry["queue"]["name"], entry["queue"].get("paused", False), counts, entry)


class Queues:
    """The queues of an app's namespace."""

    def __init__(self, app: App) -> None:
        self._app = app

    def create(self, queue: str, **settings: Unpack[QueueSettings]) -> None:
        """Create a queue, or change these settings of the one that exists."""
        transport = self._app.client.transport
        body = {
            "queue": queue,
            "config": {name: value for name, value in _config(settings).items() if value is not None},
        }
        self._app.limits._put_if_declared(settings.get("limit"))
        try:
            _log_warnings(queue, transport.json("POST", transport.root + "/queues", body))
        except ServerError as error:
            if error.reason != "QUEUE_ALREADY_EXISTS":
                raise
            self.update(queue, **settings)

    def update(self, queue: str, **settings: Unpack[QueueSettings]) -> None:
        """Change these settings, and leave the others."""
        if settings:
            config = _config(settings)
            self._app.limits._put_if_declared(settings.get("limit"))
            _log_warnings(queue, self._call("PATCH", queue, "", {"config": config}))

    def describe(self, queue: str) -> QueueInfo:
        """Returns a queue's state and the counts of its tasks."""
        return _info(self._call("GET", queue))

    def list(self) -> Iterator[QueueInfo]:
        """Lists the queues of the namespace."""
        return map(_info, self._pages(self._app.client.transport.root + "/queues", "queues", {}))

    def explain(self, queue: str) -> dict[str, Any]:
        """Return whether the queue is behind, and why."""
        explanation: dict[str, Any] = self._call("GET", queue, "/explanation")["explanation"]
        return explanation

    def pause(self, queue: str) -> None:
        """Stops the delivery of tasks. They can still be added."""
        self._call("POST", queue, ":pause", {})

    def resume(self, queue: str) -> None:
        """Resumes the delivery of tasks."""
        self._call("POST", queue, ":resume", {})

    def purge(
        self,
        queue: str,
        *,
        include_dead: bool = False,
        keep_dead_letters: bool | None = None,
        keep_started: bool = False,
    ) -> int:
        """Remove the tasks that wait, and return their number.

        In strict mode, the dead letters of a dead-letter queue stay by default, unless you set `include_dead`.
        `keep_started` spares the tasks that have recorded a step, and their gathered children.
        """
        if keep_dead_letters is None and not include_dead:
            keep_dead_letters = self._app.strict
            if not keep_dead_letters and self._has_letters(queue):
                _strict.advise(f"purge removes the dead letters in {queue}, unless you pass keep_dead_letters=True")
        body = {"includeDead": include_dead} | ({"keepDeadLetters": True} if keep_dead_letters else {})
        if keep_started:
            body["keepStarted"] = True
        return int(self._call("POST", queue, ":purge", body)["purged"])

    def _has_letters(self, queue: str) -> bool:
        try:
            page = self._call("GET", queue, "/tasks?filter.states=TASK_STATE_DEAD")
        except ServerError:  # It is only for a warning.
            return False
        return any(task["state"] != "TASK_STATE_DEAD" for task in page.get("tasks", ()))

    def delete(self, queue: str, *, force: bool = False) -> None:
        """Deletes a queue. One that has tasks needs `force`, which deletes them too."""
        self._call("DELETE", queue, "?force=true" if force else "")

    def tasks(
        self,
        queue: str,
        *,
        states: Iterable[str] = (),
        kinds: Iterable[str] = (),
        payload_contains: str = "",
        step: str = "",
        no_children: bool = False,
        on_unreadable: Callable[[int | None], object] | None = None,
    ) -> Iterator[_wire.TaskInfo]:
        """Find tasks; by default all that have not ended, and the dead ones.

        `step` is where they wait or have last failed. A * at its end stands for any text.
        `no_children` leaves out the tasks that a step has started.

        `payload_contains` never matches an encrypted or offloaded payload. When such a search ends, `on_unreadable`
        gets the number of tasks that it has left out for that reason, or None if the server has not counted them.
        Without it, a number above 0 is logged as a warning.
        """
        query = {
            "filter.states": [f"TASK_STATE_{s.upper()}" for s in _several(states)],
            "filter.kinds": _several(kinds),
            "filter.payloadContains": [payload_contains] if payload_contains else [],
            "filter.step": [step] if step else [],
            "filter.noChildren": ["true"] if no_children else [],
            "includePayloads": "true",
        }
        counts: builtins.list[str | None] = []
        try:
            for page in self._each_page(self._app.client.transport.path(queue, "/tasks"), query):
                counts.append(page.get("unreadablePayloads"))
                for task in page.get("tasks", ()):
                    yield _views.task(self._app._codecs, msgspec.json.decode(_wire.encode(task), type=_wire.TaskInfo))
        finally:
            if payload_contains and counts:
                _report_unreadable(queue, counts, on_unreadable)

    def redrive(
        self, queue: str, ids: Iterable[str] | None = None, *, to_queue: str = "", skip_handled: bool = False
    ) -> int:
        """Run dead tasks again, by default all, and return their number.

        `skip_handled` leaves those whose caller has gone on without them, or whose failure handler has run.
        """
        chosen: dict[str, object] = {"all": True} if ids is None else {"ids": _several(ids)}
        if skip_handled:
            chosen["skipHandled"] = True
        return int(self._call("POST", queue, "/dead:redrive", {**chosen, "toQueue": to_queue})["redriven"])

    def schedules(self, queue: str = "") -> Iterator[dict[str, Any]]:
        """List the schedules of a queue, or of all."""
        listed = self._pages(self._app.client.transport.root + "/schedules", "schedules", {"queue": queue})
        return (_views.schedule(self._app._codecs, schedule) for schedule in listed)

    def pause_schedule(self, queue: str, name: str) -> None:
        """Stops a schedule from adding tasks."""
        self._call("POST", queue, f"/schedules/{quote(name, safe='')}:pause", {})

    def resume_schedule(self, queue: str, name: str) -> None:
        """Resumes a schedule. The runs that it missed while paused are skipped."""
        self._call("POST", queue, f"/schedules/{quote(name, safe='')}:resume", {})

    def run_schedule(self, queue: str, name: str) -> Handle[Any]:
        """Fire a schedule now."""
        fired = self._call("POST", queue, f"/schedules/{quote(name, safe='')}:run", {"taskId": new_id()})
        return Handle(self._app, queue, fired["taskId"], fired.get("key", ""))

    def delete_schedule(self, queue: str, name: str) -> None:
        """Deletes a schedule. The tasks that it has added stay."""
        self._call("DELETE", queue, f"/schedules/{quote(name, safe='')}")

    def _call(self, method: str, queue: str, rest: str = "", body: object = None) -> dict[str, Any]:
        transport = self._app.client.transport
        return transport.json(method, transport.path(queue, rest), body)

    def _pages(self, path: str, field: str, query: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
        for page in self._each_page(path, query):
            yield from page.get(field, ())

    def _each_page(self, path: str, query: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
        token = ""
        while True:
            url = f"{path}?{urlencode({**query, 'pageToken': token}, doseq=True)}"
            page: dict[str, Any] = self._app.client.transport.json("GET", url)
            yield page
            if not (token := page.get("nextPageToken", "")):
                return


def _log_warnings(queue: str, answer: dict[str, Any]) -> None:
    """Log what the server says about settings that have no effect."""
    for warning in answer.get("queue", {}).get("warnings", ()):
        logging.getLogger("switchyard").warning("queue %s: %s", queue, warning)


def _report_unreadable(queue: str, counts: list[str | None], report: Callable[[int | None], object] | None) -> None:
    """Add up the counts of the pages. One page without a count makes the sum unknown."""
    counted = sum(int(count or 0) for count in counts)
    if report is not None:
        report(None if None in counts else counted)
    elif counted:
        logging.getLogger("switchyard").warning(
            "the search could not read %d encrypted, offloaded or unrestored values in %s, and left out their tasks",
            counted,
            queue,
        )


def _several(names: Iterable[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)
