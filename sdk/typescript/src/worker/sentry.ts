// Reports failed attempts to the application's own copy of Sentry.
import type { Job } from "../job.js";
import { RetryAfter, Snooze } from "../verdicts.js";
import type { JobMiddleware } from "./execute.js";
import type { RunningJob } from "./job.js";
import type { Stored } from "./messages.js";

type Tags = Record<string, string | number>;

/** What a worker uses of `import * as Sentry from "@sentry/node"`. */
export interface Sentry {
  captureException(error: unknown, context?: { tags: Tags; fingerprint: string[] }): unknown;
  withIsolationScope(action: (scope: { setTags(tags: Tags): unknown }) => unknown): unknown;
  flush(timeout: number): PromiseLike<unknown>;
}

export const FLUSH_LIMIT = 2000;

function tagsOf({ id, kind, attempt }: Pick<Job, "id" | "kind" | "attempt">, queue: string): Tags {
  return { "task.kind": kind, "task.id": id, "task.queue": queue, "task.attempt": attempt };
}

/** Gives each handler a scope of its own, and captures its error where that still has its frames and causes. */
export function captureThrown(sentry: Sentry): JobMiddleware {
  return (job, next) =>
    sentry.withIsolationScope((scope) => {
      scope.setTags(tagsOf(job, job.queue));
      return next().catch((error: unknown) => {
        const planned = error instanceof Snooze || (error instanceof RetryAfter && job.attempt !== job.maxAttempts);
        if (!planned && !(job as RunningJob).noticed) sentry.captureException(error);
      });
    });
}

/** Captures a failure that no handler has thrown. */
export function captureImposed(sentry: Sentry, { queue, task, outcome: { error, imposed } }: Stored): void {
  if (!error || !imposed) return;
  const exception = new Error(`${task.kind} ${task.id}: ${error.message}`);
  Object.assign(exception, { name: error.type, stack: error.stack ?? "" });
  sentry.captureException(exception, { tags: tagsOf(task, queue), fingerprint: [task.kind, error.type] });
}
