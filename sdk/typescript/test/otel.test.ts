import { context, propagation, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from "@opentelemetry/core";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Client, defineTask, NotRetryable, Snooze } from "@switchyard/sdk";
import { traceAdds, traceJobs } from "@switchyard/sdk/otel";
import { beforeEach, expect } from "vitest";
import { aborted, gate, test, work } from "./helpers.js";

const exporter = new InMemorySpanExporter();
const client = new Client({ middleware: [traceAdds()] });
const middleware = [traceJobs()];
// Programs often register their provider after their modules have loaded.
const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
context.setGlobalContextManager(new AsyncLocalStorageContextManager());
propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
beforeEach(() => exporter.reset());

const mail = defineTask({ queue: "mails", kind: "mail", maxAttempts: 1 });
const log = defineTask({ queue: "logs", kind: "log" });
const spans = (name: string) => exporter.getFinishedSpans().filter((span) => span.name === name);
const TRACE = "0af7651916cd43dd8448eb211c80319c";
const traceparent = `00-${TRACE}-b7ad6b7169203331-01`;

test("a trace leads from an add through its handler to the adds of that", async ({ yard }) => {
  const { id } = await client.add(mail);
  const [attempt] = await yard.drain([mail.handle(async () => void (await client.add(log)))], { middleware });
  const [send, run, next] = ["send mails", "process mails", "send logs"].map((name) => spans(name)[0]!);
  const attributes = (operation: string) => ({
    "messaging.system": "switchyard",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": "mails",
    "messaging.message.id": id,
    "switchyard.task.kind": "mail",
  });
  expect([send?.kind, send?.attributes]).toEqual([SpanKind.PRODUCER, attributes("send")]);
  expect([run?.kind, run?.attributes]).toEqual([
    SpanKind.CONSUMER,
    { ...attributes("process"), "switchyard.task.attempt": 1, "switchyard.task.outcome": "completed" },
  ]);
  const { traceId, spanId } = send!.spanContext();
  expect(attempt?.job.headers).toEqual({ traceparent: `00-${traceId}-${spanId}-01` });
  expect(run?.parentSpanContext?.spanId).toBe(spanId);
  expect(next?.parentSpanContext?.spanId).toBe(run?.spanContext().spanId);
});

test("many tasks have one span, and one that has a context keeps it", async ({ yard }) => {
  await client.addMany([mail.prepare(), mail.prepare({}, { headers: { traceparent } })]);
  await client.addMany([mail.prepare(), log.prepare()]);
  expect(spans("send mails")).toMatchObject([
    { attributes: { "messaging.batch.message_count": 2 }, links: [{ context: { traceId: TRACE } }] },
  ]);
  expect(spans("send")).toHaveLength(1);
  expect(yard.added().map(({ headers }) => headers.traceparent === traceparent)).toEqual([false, true, false, false]);
});

test("a task without a context starts a trace of its own", async ({ yard }) => {
  await yard.client.add(mail);
  await trace.getTracer("test").startActiveSpan("worker", () => yard.drain([mail.handle(() => {})], { middleware }));
  expect(spans("process mails").map((span) => span.parentSpanContext)).toEqual([undefined]);
});

test("a refused add rejects, and fails its span with the reason", async ({ yard }) => {
  await yard.client.queues.create("mails", { maxLength: 1 });
  await yard.client.add(mail);
  await expect(client.add(mail)).rejects.toMatchObject({ reason: "QUEUE_FULL" });
  expect(spans("send mails")).toMatchObject([
    { status: { code: SpanStatusCode.ERROR }, attributes: { "error.type": "QUEUE_FULL" } },
  ]);
});

test.for([
  [new RangeError("far"), "dead", "failed", "RangeError"],
  [new NotRetryable("no", { type: "Declined" }), "dead", "failed", "Declined"],
  [new Snooze("1h"), "released", "released", undefined],
] as const)("%s reaches the server and the span", async ([error, verdict, outcome, type], { yard }) => {
  await client.add(mail);
  const handlers = [mail.handle(() => Promise.reject(error))];
  expect(await yard.drain(handlers, { middleware, allowDead: true, skipDelays: false })).toMatchObject([{ verdict }]);
  const { attributes, status } = spans("process mails")[0]!;
  expect([attributes["switchyard.task.outcome"], attributes["error.type"]]).toEqual([outcome, type]);
  expect(status.code).toBe(type ? SpanStatusCode.ERROR : SpanStatusCode.UNSET);
});

test("a handler that returns because of a cancel has not completed", async ({ yard }) => {
  const started = gate();
  work(yard.client, { middleware, handlers: [mail.handle((_, job) => (started.open(), aborted(job)))] });
  const handle = await client.add(mail);
  await started;
  await handle.cancel();
  await expect.poll(() => spans("process mails")[0]?.attributes["switchyard.task.outcome"]).toBe("cancelled");
});

test("a wait is no error, even if the handler wraps it", async ({ yard }) => {
  await client.add(mail);
  const handler = mail.handle((_, { steps }) => steps.sleep("nap", "1m").catch(() => Promise.reject(new Error("no"))));
  await yard.drain([handler], { middleware });
  expect(
    spans("process mails").map(({ status, attributes }) => [status.code, attributes["switchyard.task.outcome"]]),
  ).toEqual([
    [SpanStatusCode.UNSET, "released"],
    [SpanStatusCode.UNSET, "completed"],
  ]);
});
