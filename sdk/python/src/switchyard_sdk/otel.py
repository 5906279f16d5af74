"""OpenTelemetry spans for adds and handlers. It needs `switchyard-sdk[otel]`."""

from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from typing import Any
lazy import asyncio

from opentelemetry import propagate, trace
from opentelemetry.context import Context

from ._describe import error_parts
from ._encoded._job_values import hides_texts
from .app import App
from .errors import Cancelled, ServerError, Snooze, Suspended
from .job import Job
from .task import Prepared

_OUTCOME = "switchyard.task.outcome"


def instrument(app: App, provider: trace.TracerProvider | None = None) -> None:
    """Trace the app's tasks. A handler's span is a child of the span of its add, whatever the producer's language."""
    tracer = trace.get_tracer("switchyard_sdk", tracer_provider=provider)

    @app.add_middleware
    def send(prepared: Prepared[Any]) -> Iterator[None]:
        task = prepared.task
        attributes = _attributes("send", task.queue, task.kind, prepared.handle.id)
        links = _links(_extract(prepared.headers))
        with _current(
            tracer.start_span(f"send {task.queue}", None, trace.SpanKind.PRODUCER, attributes, links)
        ) as span:
            if not links:  # A task whose headers have a context keeps that.
                propagate.inject(prepared.headers)
            try:
                yield
            except Exception as error:
                _fail(span, error)
                raise

    @app.middleware
    def process(job: Job) -> Iterator[None]:
        attributes = _attributes("process", job.queue, job.kind, job.id) | {"switchyard.task.attempt": job.attempt}
        parent = _extract(job.headers)
        name = f"process {job.queue}"
        with _current(tracer.start_span(name, parent, trace.SpanKind.CONSUMER, attributes, _links(parent))) as span:
            try:
                yield
            except BaseException as error:
                span.set_attribute(_OUTCOME, _outcome(span, job, error))
                raise
            span.set_attribute(_OUTCOME, _outcome(span, job, None))


def _current(span: trace.Span) -> AbstractContextManager[trace.Span]:
    return trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False)


def _extract(headers: Mapping[str, str]) -> Context:
    """A span around the caller is not one of the task."""
    return propagate.extract(headers, Context())


def _links(context: Context) -> list[trace.Link]:
    linked = trace.get_current_span(context).get_span_context()
    return [trace.Link(linked)] if linked.is_valid else []


def _outcome(span: trace.Span, job: Job, error: BaseException | None) -> str:
    # Reading a reason that the handler has not seen would change what becomes of the task.
    interrupted = isinstance(error, Cancelled | asyncio.CancelledError)
    reason = job.cancelled if job._noticed or interrupted else None
    if reason == "cancelled":
        return "cancelled"
    if reason == "shutdown" or isinstance(error, Snooze | Suspended):
        return "released"
    if reason:
        _fail(span, error or Cancelled(reason), "Timeout" if reason == "timeout" else "LeaseLost", hides_texts(job))
    elif error:
        _fail(span, error, hide=hides_texts(job))
    return "failed" if reason or error else "completed"


def _fail(span: trace.Span, error: BaseException, type: str = "", hide: bool = False) -> None:
    """The type is the one that the task's error has, or the reason that the server has given."""
    parts = error_parts(error)
    span.set_attribute("error.type", type or (isinstance(error, ServerError) and error.reason) or parts.type)
    span.set_status(trace.StatusCode.ERROR, parts.type if hide else f"{parts.type}: {parts.message}")
    if not hide:
        span.record_exception(error)


def _attributes(operation: str, queue: str, kind: str, id: str) -> dict[str, str | int]:
    return {
        "messaging.system": "switchyard",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
        "messaging.message.id": id,
        "switchyard.task.kind": kind,
    }
