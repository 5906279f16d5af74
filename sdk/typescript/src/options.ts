// The options of a task. One that is left out has the setting of the queue.
import type { Transaction } from "./outbox/transaction.js";
import * as r from "./rules.js";
import type { Duration } from "./rules.js";
import type { Task } from "./task.js";

/** Before attempt n+1, a task waits for `initial * multiplier ** (n - 1)`, at most `max`, less a random `jitter`. */
export interface Retry {
  /** 1 s by default. 0 retries at once. */
  initial?: Duration;
  max?: Duration;
  multiplier?: number;
  jitter?: number;
}

/** Merges a task with a waiting or running one of any kind that has the same queue, key and value. */
export interface Unique {
  value: string;
  /** "keep_first" by default. The others replace the content of a task that has not started. */
  mode?: "keep_first" | "replace" | "debounce" | "run_again";
  /** Merges only into a task that has not started. */
  untilStarted?: boolean;
  /** Merges into a task that was added within this time, even if it has completed. */
  window?: Duration;
  /** The task starts so long after the last add, and at most `maxDelay` after the first. */
  debounce?: Duration;
  maxDelay?: Duration;
}

/** Names a task. A handle does, and so does a prepared task. */
export interface TaskRef {
  readonly queue: string;
  readonly id: string;
  readonly key?: string;
}

/** Amounts by the names of a limit's rates, such as `{ tokens: 2000 }`. */
export type Cost = Readonly<Record<string, number>>;

/** The options that a definition or a schedule can have too. */
export interface TaskDefaults {
  queue?: string;
  /** The task is dropped if no worker has started it within this time. */
  timeToLive?: Duration;
  /** It counts the first attempt too. 25 by default; -1 is no limit. */
  maxAttempts?: number;
  retry?: Retry;
  /** The limit of each attempt. */
  timeout?: Duration;
  /** How soon the task of a dead worker comes back. */
  leaseTime?: Duration;
  /** From 1 (first) to 5; 3 by default. */
  priority?: number;
  /** What the task works on, for the queue's `keyConcurrency` and `ordered`. */
  key?: string;
  unique?: string | Unique;
  fairnessKey?: string;
  fairnessWeight?: number;
  headers?: Record<string, string>;
  /** By default as long as the task, and at least an hour. */
  keepResult?: Duration;
  /** Keeps the whole task however it ends, so that it can be searched and run again. */
  keepCompleted?: Duration;
  /** A task that is added, exactly once, when this one dies or expires. It gets the same input, and `job.failed`. */
  onFailure?: Task;
  /** Adds `onFailure` also when this task is cancelled, purged or dropped. */
  onCancel?: boolean;
  /** The children of its steps get its priority, fairness key and weight, unless they have their own. */
  childrenInherit?: boolean;
  /** What each delivery takes of the rates of the queue's limit. A rate that it does not name counts 1. */
  cost?: Cost;
}

export interface AddOptions extends TaskDefaults {
  /** A UUID. Adding the same one again within ten minutes adds nothing. */
  id?: string;
  delay?: Duration;
  runAt?: Date;
  /** The task is held until these are completed. */
  after?: readonly TaskRef[];
  ignoreFailedDependencies?: boolean;
  /** Makes this the final task of a batch with so many members, or with -1 of one that is closed later. */
  batchSize?: number;
  /** The final task of the batch that this one belongs to. */
  memberOf?: TaskRef;
  /** Only the worker with this name runs it. Such a task cannot be awaited, looked up or cancelled. */
  stickyWorker?: string;
  /** Adds it as part of a PostgreSQL transaction. See `inTransaction` in "@switchyard/sdk/outbox". */
  transaction?: Transaction;
}

/**
 * What a worker does when a schema drops a stored field, as after a deploy that has renamed it. By default it warns.
 * "fail" fails the attempt before the handler gets the value, so that a rollback can mend it.
 */
export type DroppedFields = "warn" | "fail" | "ignore";

export const droppedFields: r.Rule = (value) => r.choice(["warn", "fail", "ignore"])(value);

export const attempts: r.Rule = (value) => {
  const wanted = "1 or more, counting the first attempt, or -1 for no limit";
  r.expect(value !== 0, wanted, value);
  return r.integer(-1, Infinity, wanted)(value);
};

export const retry: r.Rule = (value) => {
  const policy = r.render(value, { initial: r.duration, max: r.duration, multiplier: r.number, jitter: r.number });
  const { initial: initialBackoff, max: maxBackoff, ...rest } = policy;
  return initialBackoff === r.seconds(0) ? { noBackoff: true } : { initialBackoff, maxBackoff, ...rest };
};

export const headers: r.Rule = r.record(r.text);
export const cost: r.Rule<Cost> = r.record(r.number);

const UNIQUE: r.Rules<Unique> = {
  value: r.text,
  mode: r.choice(["keep_first", "replace", "debounce", "run_again"], "MODE_"),
  untilStarted: r.flag,
  window: r.duration,
  debounce: r.duration,
  maxDelay: r.duration,
};

const ref: r.Rule<TaskRef> = (value) => {
  const { queue, id, key } = (value ?? {}) as Partial<TaskRef>;
  r.expect(queue !== undefined && id !== undefined, "the handle of a task", value);
  return { queue: r.queueName(queue), id: r.uuid(id), key: r.text(key ?? "") };
};

const onFailure: r.Rule = (value) => {
  const { kind, defaults } = value as Partial<Task>;
  r.expect(!!defaults, "what defineTask() returns", value);
  const same: r.Rule = (checked) => checked;
  return {
    kind,
    ...r.render(defaults, { queue: same, maxAttempts: same, retry: same, timeout: same, leaseTime: same }),
  };
};

export const transaction: r.Rule<Transaction> = (value) => {
  r.expect(typeof (value as Partial<Transaction> | null)?.adds === "function", "what inTransaction() returns", value);
  return value as Transaction;
};

export const DEFAULTS: r.Rules<TaskDefaults> = {
  queue: r.queueName,
  timeToLive: r.positiveDuration,
  maxAttempts: attempts,
  retry,
  timeout: r.positiveDuration,
  leaseTime: r.positiveDuration,
  priority: r.integer(1, 5, "a priority from 1 (first) to 5"),
  key: r.text,
  unique: (value) => r.render(typeof value === "string" ? { value } : value, UNIQUE),
  fairnessKey: r.text,
  fairnessWeight: r.number,
  headers,
  keepResult: r.positiveDuration,
  keepCompleted: r.duration,
  onFailure,
  onCancel: r.flag,
  childrenInherit: r.flag,
  cost,
};

export const ADD: r.Rules<AddOptions> = {
  ...DEFAULTS,
  id: r.uuid,
  delay: r.delay,
  runAt: r.moment,
  after: r.list(ref),
  ignoreFailedDependencies: r.flag,
  batchSize: r.integer(-1),
  memberOf: ref,
  stickyWorker: r.text,
  transaction,
};
