"""Spans follow the conventions for messaging."""

import asyncio

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode

from switchyard_sdk import NotRetryable, ServerError, Snooze
from switchyard_sdk.otel import instrument


@pytest.fixture
def provider():
    return TracerProvider()


@pytest.fixture
def spans(app, provider):
    exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrument(app, provider)
    return exporter.get_finished_spans


@pytest.fixture
def idle(app):
    return app.task(kind="idle")(lambda: None)


def test_a_trace_leads_from_the_add_to_the_handler(yard, spans, provider, idle):
    with provider.get_tracer("shop").start_as_current_span("request"):
        asyncio.run(idle.add_async())
    yard.drain()
    send, request, process = spans()
    assert (send.name, process.name) == ("send default", "process default")
    assert (send.parent.span_id, process.parent.span_id) == (request.context.span_id, send.context.span_id)
    assert [span.attributes["messaging.operation.name"] for span in (send, process)] == ["send", "process"]
    assert process.attributes["switchyard.task.outcome"] == "completed"


def test_a_task_keeps_its_own_context(yard, spans, idle):
    idle.using(headers={"traceparent": f"00-{7:032x}-{9:016x}-01"}).add()
    yard.drain()
    send, process = spans()
    assert [link.context.span_id for link in send.links] == [9]
    assert (process.context.trace_id, process.parent.span_id) == (7, 9)


@pytest.mark.parametrize(
    ("error", "outcome", "type"),
    [
        (KeyError(), "failed", "KeyError"),
        (NotRetryable("no", type="Fraud"), "failed", "Fraud"),
        (Snooze(60), "released", None),
    ],
)
def test_a_span_tells_how_its_attempt_has_ended(app, yard, spans, error, outcome, type):
    @app.task(max_attempts=1)
    def fail() -> None:
        raise error

    fail.add()
    yard.drain(skip_delays=False, allow_dead=True)
    process = spans()[-1]
    assert (process.attributes["switchyard.task.outcome"], process.attributes.get("error.type")) == (outcome, type)
    assert (process.status.status_code == StatusCode.ERROR) is (outcome == "failed")


def test_a_refused_add_has_the_reason_of_the_server(spans, idle):
    with pytest.raises(ServerError) as refusal:
        idle.using(delay=10**9).add()
    [send] = spans()
    assert (send.attributes["error.type"], send.status.status_code) == (refusal.value.reason, StatusCode.ERROR)
