"""Reports failed attempts to Sentry. It needs `sentry-sdk`."""

import time
import weakref
from collections.abc import Iterator

import sentry_sdk
from sentry_sdk.integrations import logging as sentry_logging
from sentry_sdk.scope import use_isolation_scope

from ._execution.execute import log
from .app import App
from .errors import RetryAfter
from .job import Job
from .outcome import AttemptOutcome


def instrument(app: App) -> None:
    """Send each exception, timeout and crash, tagged with its task. A RetryAfter is sent only if the task dies."""
    # The log has each failure too. The function was renamed in sentry-sdk 3.
    getattr(sentry_logging, "ignore_logger_for_events", sentry_logging.ignore_logger)(log.name)
    scopes: weakref.WeakKeyDictionary[Job, sentry_sdk.Scope] = weakref.WeakKeyDictionary()
    flush_from = 0.0

    @app.middleware
    def isolate(job: Job) -> Iterator[None]:
        with sentry_sdk.isolation_scope() as scope:
            scope.clear_breadcrumbs()
            scopes[job] = _tagged(scope, job)
            yield

    def report(job: Job, outcome: AttemptOutcome) -> None:
        nonlocal flush_from
        if not outcome.type or (isinstance(outcome.exception, RetryAfter) and outcome.state != "dead"):
            return
        scope = scopes.pop(job, None) or _tagged(sentry_sdk.get_isolation_scope().fork(), job)
        scope.set_tag("task.state", outcome.state)
        with use_isolation_scope(scope):
            _capture(job, outcome)
        # The next task may crash this process. But a Sentry that is down may take only a tenth of the time.
        if (start := time.monotonic()) >= flush_from:
            sentry_sdk.flush(timeout=1)
            flush_from = start + 10 if time.monotonic() - start > 0.5 else 0

    app._hooks.append(report)  # Unlike on_outcome, this costs a completed task nothing.


def _tagged(scope: sentry_sdk.Scope, job: Job) -> sentry_sdk.Scope:
    scope.set_tags({"task.kind": job.kind, "task.id": job.id, "task.queue": job.queue, "task.attempt": job.attempt})
    return scope


def _capture(job: Job, outcome: AttemptOutcome) -> None:
    if isinstance(outcome.exception, Exception) and outcome.type != "Timeout":
        sentry_sdk.capture_exception(outcome.exception)
        return
    sentry_sdk.capture_event(
        {
            "level": "error",
            "exception": {"values": [{"type": outcome.type, "value": outcome.message}]},
            "fingerprint": [job.kind, outcome.type],
            "extra": {"stack": outcome.stack},
        }
    )
