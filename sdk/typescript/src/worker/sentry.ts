// Reports failed attempts to the application's own copy of Sentry.
import type { Job } from "../job.js";
import { RetryAfter, Snooze } from "../verdicts.js";
import type { JobMiddleware } from "./execute.js";
import type { RunningJob } from "./job.js";
import type { Stored } from "./messages.js";

type Tags = Record<string, string | number>;

interface Scope {
  setTags(tags: Tags): unknown;
  addEventProcessor(processor: <Event extends { fingerprint?: string[] }>(event: Event) => Event): unknown;
}

/** What a worker uses of `import * as Sentry from "@sentry/node"`. */
export interface Sentry {
  captureException(error: unknown, context?: { tags: Tags; fingerprint: string[] }): unknown;
  withIsolationScope(action: (scope: Scope) => unknown): unknown;
  flush(timeout: number): PromiseLike<unknown>;
}

export const FLUSH_LIMIT = 2000;

function tagsOf({ id, kind, attempt }: Pick<Job, "id" | "kind" | "attempt">, queue: string): Tags {
  return { "task.kind": kind, "task.id": id, "task.queue": queue, "task.attempt": attempt };
}

const captured = new WeakSet<object>();

/** Sentry drops an object that it has seen, and an event like the last one. But these are about another attempt. */
function captureAnew(sentry: Sentry, scope: Scope, job: Job, error: unknown): void {
  if (typeof error === "object" && error) {
    if (captured.has(error)) Reflect.deleteProperty(error, "__sentry_captured__");
    captured.add(error);
  }
  // A scope's processors run after that check, so the mark does not affect how events are grouped.
  const mark = `${job.id}/${job.attempt}`;
  scope.addEventProcessor((event) => {
    const rest = event.fingerprint?.filter((part) => part !== mark);
    return { ...event, fingerprint: rest?.length ? rest : undefined };
  });
  sentry.captureException(error, { tags: {}, fingerprint: [mark] });
}

/** Gives each handler a scope of its own, and captures its error where that still has its frames and causes. */
export function captureThrown(sentry: Sentry): JobMiddleware {
  return (job, next) =>
    sentry.withIsolationScope((scope) => {
      scope.setTags(tagsOf(job, job.queue));
      return next().catch((error: unknown) => {
        const planned = error instanceof Snooze || (error instanceof RetryAfter && job.attempt !== job.maxAttempts);
        if (!planned && !(job as RunningJob).noticed) captureAnew(sentry, scope, job, error);
      });
    });
}

/** Captures a failure that no handler has thrown. */
export function captureImposed(sentry: Sentry, { queue, task, outcome: { error, imposed } }: Stored): void {
  if (!error || !imposed) return;
  const exception = new Error(`${task.kind} ${task.id}, attempt ${task.attempt}: ${error.message}`);
  Object.assign(exception, { name: error.type, stack: error.stack ?? "" });
  sentry.captureException(exception, { tags: tagsOf(task, queue), fingerprint: [task.kind, error.type] });
}
