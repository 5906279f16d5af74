// Tells the application how attempts have ended.
import { type Failure, failureOf } from "../info.js";
import type { ValueCodecs } from "../values/value-codecs.js";
import * as wire from "../wire.js";
import type { Stored } from "./messages.js";
import { isLast } from "./requests.js";

interface EndedAttempt {
  readonly id: string;
  readonly kind: string;
  readonly queue: string;
  readonly key: string;
  readonly attempt: number;
  readonly headers: Readonly<Record<string, string>>;
  /** As it is stored, without the schema's transforms. */
  readonly input: unknown;
  /** Why the codecs could not decode `input` or `result`, which is then undefined. */
  readonly valueError?: Error;
}

export interface CompletedAttempt extends EndedAttempt {
  readonly result: unknown;
}

export interface FailedAttempt extends EndedAttempt {
  readonly error: Failure;
  /** There will be no retry. */
  readonly dead: boolean;
}

/** They run in the worker's own process once the server has the outcome, and cannot change it. */
export interface Hooks {
  onCompleted?: (attempt: CompletedAttempt) => unknown;
  /** For errors, timeouts and crashes of children. For what must never be missed, give the task an `onFailure`. */
  onFailed?: (attempt: FailedAttempt) => unknown;
}

export async function callHook(
  { onCompleted, onFailed }: Hooks,
  { queue, task, outcome }: Stored,
  values: ValueCodecs | undefined,
): Promise<void> {
  const { id, kind, key, attempt, headers } = task;
  const ended = { id, kind, queue, key, attempt, headers, input: wire.decode(task) };
  const { verdict, result, error } = outcome;
  if (verdict === "completed" && onCompleted) {
    const completed = { ...ended, result: JSON.parse(result ?? "null") as unknown };
    if (values)
      await values.decodeInto(completed, { input: task, ...(result && { result: { json: completed.result } }) });
    await onCompleted(completed);
  } else if (error && onFailed) {
    const failed = { ...ended, error: failureOf(error), dead: isLast(task, outcome) };
    if (values) await values.decodeInto(failed, { input: task, error });
    await onFailed(failed);
  }
}
