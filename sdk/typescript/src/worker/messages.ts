// What the supervisor's thread and the handlers' event loop tell each other.
import type { Settings } from "../settings.js";
import type { AbortCode } from "../verdicts.js";
import type * as wire from "../wire.js";

/** A handler that has obeyed its signal is "stopped". The supervisor decides what that means for the task. */
export type Verdict = "completed" | "failed" | "dead" | "released" | "stopped";

export interface Outcome {
  verdict: Verdict;
  /** As JSON. */
  result?: string;
  error?: wire.ErrorParts;
  /** The step that the error has come from, or "" for another cause. */
  failedStep?: string;
  delay?: number;
  hold?: Hold;
  /** The step at which a released task goes on. */
  suspendedAt?: string;
  /** A stopped handler has returned as if it were in time. */
  returned?: boolean;
  /** The error is the worker's own, such as a timeout or a crash. */
  imposed?: boolean;
  /** The worker's process is about to end, so no other task may begin. */
  fatal?: boolean;
}

/** Without a fairness key, it is for the whole queue. */
export interface Hold {
  fairnessKey?: string;
  /** It is for all queues of the queue's limit. */
  limit?: true;
}

/** An attempt whose outcome the server has. */
export interface Stored {
  queue: string;
  task: wire.Leased;
  outcome: Outcome;
}

/** A task has a slot from the order that brings it to the one report that ends it. */
export type Order =
  /** `tasks` is the JSON of an array of Given. With `batch`, they share a call, for which that negative slot stands. */
  | { type: "tasks"; slots: number[]; tasks: string; resultBytes: number; batch?: number }
  | { type: "stop"; slot: number; code: AbortCode }
  | { type: "recall"; slot: number; token: string }
  | { type: "park"; slot: number }
  | { type: "stopping" }
  | { type: "exit" };

export type Given = [queue: string, task: wire.Leased];

/** A bare slot is a completion without a result, which is cheap to send. */
export type Report =
  | number
  | ({ slot: number } & (
      | { outcome: Outcome }
      | { progress: wire.Progress }
      | { line: wire.LogLine }
      | { attempt: number }
      | { parked: boolean }
      | { aborted: true }
      | { diskFull: true }
      | { checkpoint: wire.Value }
    ));

/** What only a child process says. */
export type ChildReport =
  | Report
  | { ready: true }
  | { started: number }
  | { recalled: string }
  | { memory: number }
  | { uncaught: wire.ErrorParts };

export interface Kind {
  name: string;
  /** It applies if the server has none for the task. 0 is no limit. */
  timeout: number;
  atMostOnce: boolean;
  /** As declared, or 0. */
  maxAttempts: number;
  /** Whether `timeout` is declared, and so known to the server. */
  declaresTimeout: boolean;
  batch: { size: number; wait: number; retrySingly?: boolean; oneRequest?: boolean } | undefined;
}

export interface Isolation {
  processes: number;
  maxMemory: number;
  /** Under `--inspect`, the first port at which a child listens for a debugger; 0 for any. */
  debugPort: number | undefined;
  args: string[];
  env: NodeJS.ProcessEnv;
}

/** All times are in milliseconds. */
export interface Plan {
  settings: Settings;
  token: string | undefined;
  kinds: Kind[];
  queues: [name: string, weight: number][];
  strictOrder: boolean;
  concurrency: number;
  enforceConcurrency: boolean;
  prefetch: number;
  stopTimeout: number;
  killAfter: number;
  version: string;
  stickyWorker: string;
  isolation: Isolation | undefined;
  /** Which stored outcomes the program wants to hear of. */
  notify: { complete: boolean; fail: boolean; release?: never };
}

export type Level = "info" | "warn" | "error";

export type ToThread = { type: "token"; token: string } | { type: "stop"; now: boolean };

export interface Problem {
  message: string;
  /** Those of a ServerError. */
  reason?: string;
  tooOld?: boolean;
}

export type FromThread =
  | { type: "log"; level: Level; message: string }
  | { type: "ready" }
  | { type: "stored" | "suspected"; attempt: Stored }
  | { type: "health"; problem: string }
  | { type: "done"; problem?: Problem };
