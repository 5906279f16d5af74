import type { Client } from "./client.js";
import type { TaskHandle } from "./handle.js";
import type { Failure } from "./info.js";
import type { Cost, TaskRef } from "./options.js";
import type { OutputOf, Schema } from "./schema.js";
import type { HandlerSteps, Steps, WorkflowSteps } from "./steps/types.js";
import type { Task } from "./task.js";

/** The task that a failure handler was added for. */
export interface FailedTask extends TaskRef {
  readonly kind: string;
  readonly attempts: number;
  readonly cause: "failed" | "dependency_failed" | "expired" | "cancelled";
  readonly error: Failure;
  /** The parent or member that has failed, if it is known. */
  readonly dependency?: TaskRef;
}

/** One attempt of a task, as its handler sees it. */
export interface Job {
  readonly id: string;
  readonly kind: string;
  readonly queue: string;
  readonly key: string;
  readonly headers: Readonly<Record<string, string>>;
  /** It starts at 1, and again after each step that succeeds. */
  readonly attempt: number;
  /** -1 is no limit. */
  readonly maxAttempts: number;
  readonly addedAt: Date;
  /** The error of the previous attempt. */
  readonly lastError: string;
  /** It is set if this task was added as the `onFailure` of another. */
  readonly failed?: FailedTask | undefined;
  /** The worker's client, for adding more tasks. */
  readonly client: Client;

  /** Tells the handler to stop. Its `reason` is a TaskAborted, whose `code` says why. */
  readonly signal: AbortSignal;
  /** Throws the signal's reason. It works even while the event loop is blocked, so call it in long computations. */
  readonly throwIfAborted: () => void;

  /** Reports a fraction from 0 to 1, a text, or both. It does not wait, and can be called often. */
  readonly progress: (fraction: number | undefined, text?: string) => void;
  /** The last value that this attempt or an earlier one has saved. */
  readonly checkpoint: unknown;
  /** Stores a JSON value durably, for later attempts. */
  readonly saveCheckpoint: (value: unknown) => Promise<void>;

  /** The tasks that this one has waited for, in the order of `after`. */
  readonly parents: readonly TaskHandle[];
  /**
   * Returns the results of all parents, whatever their kinds, checked by the output schema of `task` if you name one.
   * It rejects if one has failed. For parents of several kinds, or that may fail, use `parents`.
   */
  readonly parentResults: <O extends Schema = Schema>(task?: Task<Schema, O>) => Promise<OutputOf<O>[]>;
}

export type LogLevel = "debug" | "info" | "warn" | "error";

type Write = (...parts: unknown[]) => void;

/** It takes the arguments of `console.log`, and neither waits nor throws. Called directly, it writes at the level "info". */
export type TaskLog = Write & Readonly<Record<LogLevel, Write>>;

/** A job with steps and a log. Code that needs neither can take a Job, which is easier to fake. */
export interface DurableJob extends Job {
  readonly steps: Steps;
  /** Writes to the task's log, if the worker has `taskLogs`. */
  readonly log: TaskLog;
}

/** A job whose steps also have races, messages and continuations. `Input` is that of its task. */
export interface WorkflowJob<Input = unknown> extends DurableJob {
  readonly steps: WorkflowSteps<Input>;
}

/** What a job tells the limit of its queue. */
export interface Costs {
  /**
   * Waits until the limit has room for a further call. A rate that is not named counts 1.
   *
   * If that would take more than 5 s, it rejects with a Snooze. The task then waits on the server without using an
   * attempt, and its handler starts again. Catching the error changes nothing.
   */
  readonly takeCost: (cost?: Cost) => Promise<void>;
  /**
   * Says what the last call has really cost: that of the last `takeCost`, or else the task's own. Rates that are not
   * named stay as they were. If the server cannot be reached, it only logs a warning.
   */
  readonly correctCost: (cost: Cost) => Promise<void>;
}

/** What every handler gets. */
export interface HandlerJob<Input = unknown> extends WorkflowJob<Input>, Costs {
  readonly steps: HandlerSteps<Input>;
  /** Returns the task's stream of that name. A task can have 16, each of which keeps about its last 4 MiB. */
  readonly stream: (name: string) => Stream;
}

/** A named sequence of JSON values, which others can follow with `followStream`. */
export interface Stream {
  /**
   * Adds a value of up to 64 KiB, or throws. Writes keep their order even if you do not await them. The promise resolves
   * before the value is stored, and waits only if 1 MiB is unsent.
   *
   * The worker stores all values before it records a step or ends the attempt. If it cannot, later writes and the attempt fail.
   */
  readonly write: (value: unknown) => Promise<void>;
  /** Waits until all that the job has written to its streams is stored. */
  readonly flush: () => Promise<void>;
}
