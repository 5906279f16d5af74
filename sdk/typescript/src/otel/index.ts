/**
 * OpenTelemetry spans for adds and handlers. A handler's span is a child of its add's, whatever the producer's language.
 *
 * @module @switchyard/sdk/otel
 */

import * as otel from "@opentelemetry/api";
import type { AddMiddleware } from "../client.js";
import { messageOf, ServerError, typeOf } from "../errors.js";
import type { Job } from "../job.js";
import { NotRetryable, RetryAfter, Snooze, type TaskAborted } from "../verdicts.js";
import type { JobMiddleware } from "../worker/execute.js";
import type { RunningJob } from "../worker/job.js";

/** By default, both are those that the program has registered globally. */
export interface TracingOptions {
  tracerProvider?: otel.TracerProvider;
  propagator?: otel.TextMapPropagator;
}

const OUTCOME = "switchyard.task.outcome";

/** Records a span "send QUEUE" for each call that adds tasks. A task whose headers have a context keeps that. */
export function traceAdds(options: TracingOptions = {}): AddMiddleware {
  const { tracer, inject, extract } = tracing(options);
  return (tasks, next) => {
    const [first] = tasks;
    if (!first) return next();
    const queue = tasks.every(({ queue }) => queue === first.queue) ? first.queue : undefined;
    const attributes = {
      ...common("send", queue),
      ...(tasks.length > 1 ? { "messaging.batch.message_count": tasks.length } : one(first.id, first.task.kind)),
    };
    const parents = tasks.map(({ headers }) => otel.trace.getSpanContext(extract(headers)));
    const links = parents.flatMap((context) => (context ? [{ context }] : []));
    const spanOptions = { kind: otel.SpanKind.PRODUCER, attributes, links };
    return tracer.startActiveSpan(queue ? `send ${queue}` : "send", spanOptions, async (span) => {
      try {
        const context = otel.trace.setSpan(otel.context.active(), span);
        tasks.forEach(({ headers }, i) => parents[i] ?? inject(context, headers));
        await next();
      } catch (error) {
        fail(span, error);
      } finally {
        span.end();
      }
    });
  };
}

/** Records a span "process QUEUE" for each attempt. Put it first, so that the span includes other middleware. */
export function traceJobs(options: TracingOptions = {}): JobMiddleware {
  const { tracer, extract } = tracing(options);
  return (job, next) => {
    const attributes = {
      ...common("process", job.queue),
      ...one(job.id, job.kind),
      "switchyard.task.attempt": job.attempt,
    };
    const parent = extract(job.headers);
    const context = otel.trace.getSpanContext(parent);
    const spanOptions = { kind: otel.SpanKind.CONSUMER, attributes, links: context ? [{ context }] : [] };
    return tracer.startActiveSpan(`process ${job.queue}`, spanOptions, parent, async (span) => {
      const thrown = await next().then(
        () => undefined,
        (error: unknown) => ({ error }),
      );
      span.setAttribute(OUTCOME, outcome(span, job, thrown)).end();
    });
  };
}

function outcome(span: otel.Span, job: Job, thrown: { error: unknown } | undefined): string {
  // Reading a signal that the handler has not seen would change what becomes of the task.
  const reason = (job as RunningJob).noticed ? (job.signal.reason as TaskAborted) : undefined;
  if (reason?.code === "cancelled") return "cancelled";
  if (reason?.code === "shutdown" || thrown?.error instanceof Snooze) return "released";
  if (!reason && !thrown) return "completed";
  fail(span, reason ?? thrown?.error, reason?.code === "timeout" ? "Timeout" : undefined, job.client.encodesTexts);
  return "failed";
}

function fail(span: otel.Span, error: unknown, type?: string, hide = false): void {
  const verdict = error instanceof NotRetryable || error instanceof RetryAfter ? error : undefined;
  const origin = verdict?.cause ?? error;
  type ??= verdict?.type || (origin instanceof ServerError ? origin.reason : typeOf(origin));
  span
    .setAttribute("error.type", type)
    .setStatus({ code: otel.SpanStatusCode.ERROR, message: hide ? type : messageOf(error) });
  if (!hide && error instanceof Error) span.recordException(error);
}

function tracing({ tracerProvider = otel.trace, propagator = otel.propagation }: TracingOptions): {
  tracer: otel.Tracer;
  inject: (context: otel.Context, headers: Record<string, string>) => void;
  extract: (headers: Readonly<Record<string, string>>) => otel.Context;
} {
  return {
    tracer: tracerProvider.getTracer("@switchyard/sdk"),
    inject: (context, headers) => propagator.inject(context, headers, otel.defaultTextMapSetter),
    // A span around the worker must not collect the tasks that come without a context.
    extract: (headers) => propagator.extract(otel.ROOT_CONTEXT, headers, otel.defaultTextMapGetter),
  };
}

const common = (operation: string, queue: string | undefined): otel.Attributes => ({
  "messaging.system": "switchyard",
  "messaging.operation.name": operation,
  "messaging.operation.type": operation,
  "messaging.destination.name": queue,
});

const one = (id: string, kind: string): otel.Attributes => ({
  "messaging.message.id": id,
  "switchyard.task.kind": kind,
});
