"""OpenTelemetry spans for adds and handlers. It needs `switchyard-sdk[otel]`."""

from collections.abc import Iterator
from typing import Any

from opentelemetry import propagate, trace

from .app import App
from .errors import Snooze, Suspended
from .job import Job
from .task import Prepared


def instrument(app: App, provider: trace.TracerProvider | None = None) -> None:
    """Trace the app's tasks. A handler's span is a child of the span of its add, whatever the producer's language."""
    tracer = trace.get_tracer("switchyard_sdk", tracer_provider=provider)

    @app.add_middleware
    def send(prepared: Prepared[Any]) -> Iterator[None]:
        task = prepared.task
        attributes = _attributes("send", task.queue, task.kind, prepared.handle.id)
        with tracer.start_as_current_span(f"send {task.queue}", kind=trace.SpanKind.PRODUCER, attributes=attributes):
            propagate.inject(prepared.headers)
            yield

    @app.middleware
    def process(job: Job) -> Iterator[None]:
        attributes = _attributes("process", job.queue, job.kind, job.id) | {"switchyard.task.attempt": job.attempt}
        parent = propagate.extract(job.headers)
        snooze = None
        with tracer.start_as_current_span(f"process {job.queue}", parent, trace.SpanKind.CONSUMER, attributes):
            try:
                yield
            except (Snooze, Suspended) as error:  # It is not an error of the span.
                snooze = error
        if snooze:
            raise snooze


def _attributes(operation: str, queue: str, kind: str, id: str) -> dict[str, str | int]:
    return {
        "messaging.system": "switchyard",
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
        "messaging.message.id": id,
        "switchyard.task.kind": kind,
    }
