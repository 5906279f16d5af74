// What the server knows of a task.
import type { Cost } from "./options.js";
import * as wire from "./wire.js";

export const STATES = [
  "delayed",
  "held",
  "ready",
  "leased",
  "retrying",
  "completed",
  "dead",
  "cancelled",
  "expired",
  "moved",
  "superseded",
] as const;

export type TaskState = (typeof STATES)[number];

export interface Progress {
  /** From 0 to 1, if the handler has said. */
  readonly fraction?: number;
  readonly text: string;
}

export interface Failure {
  readonly type: string;
  readonly message: string;
  readonly stack: string;
  readonly details: unknown;
}

/** Without `keepCompleted`, only the outcome of a completed task is left: its kind, input and settings are gone. */
export interface TaskInfo {
  readonly id: string;
  readonly queue: string;
  readonly kind?: string;
  readonly key: string;
  readonly state: TaskState;
  /** The number of the current or last attempt; 0 before the first. */
  readonly attempt: number;
  readonly maxAttempts?: number;
  /** As it is stored, without the schema's transforms. */
  readonly input: unknown;
  readonly headers: Record<string, string>;
  /** As it was added. */
  readonly cost?: Cost;
  readonly addedAt?: Date;
  /** When a delayed or retrying task can start. */
  readonly runAt?: Date;
  readonly completedAt?: Date;
  readonly progress?: Progress;
  /** The step at which it waits, or has last failed. */
  readonly step?: string;
  readonly result: unknown;
  /** Why the codecs could not decode `input` or `result`, which is then undefined. */
  readonly valueError?: Error;
  /** That of the last attempt that failed. */
  readonly error?: Failure;
  /** The task as the HTTP API returns it, with `attempts` and much more. */
  readonly raw: wire.Task & Record<string, unknown>;
}

export const date = (time: string | undefined): Date | undefined => (time ? new Date(time) : undefined);

export const stateOf = ({ state = "" }: { state?: string }): TaskState =>
  state.replace("TASK_STATE_", "").toLowerCase() as TaskState;

export const progressOf = ({ fraction, text = "" }: wire.Progress): Progress => ({ fraction, text });

export function failureOf({ type, message, stack = "", details }: wire.ErrorParts): Failure {
  return { type, message, stack, details: wire.decode(details) };
}

export function infoOf(task: wire.Task): TaskInfo {
  const { id, queue, kind, key, attempt, maxAttempts, headers, step, cost } = task;
  const message = task.errorHeadline || task.lastError || task.death?.error;
  const parts = task.errorParts ?? (message ? { type: "", message } : undefined);
  const info = {
    ...{ id, queue, key, attempt, headers, step, cost },
    kind: kind || undefined,
    maxAttempts: maxAttempts || undefined,
    state: stateOf(task),
    input: wire.decode(task),
    addedAt: date(task.addedAt),
    runAt: date(task.runAt),
    completedAt: date(task.completedAt),
    progress: task.progress && progressOf(task.progress),
    result: wire.decode(task.result),
    error: parts && failureOf(parts),
  };
  return Object.defineProperty(info, "raw", { value: task }) as TaskInfo;
}
