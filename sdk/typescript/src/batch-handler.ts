// The types of `task.handleBatch`.
import type { Costs, Job, TaskLog } from "./job.js";
import type { Duration } from "./rules.js";

export interface BatchOptions {
  /** The most tasks in one call, from 1 to 1,000; 100 by default. */
  size?: number;
  /** How long the first task waits for others; 100 ms by default. Timeouts count from the start of the call. */
  wait?: Duration;
  /**
   * If the function throws for a batch, calls it again for each task alone, so that a bad task fails alone even if the
   * tasks have one attempt. These calls belong to the same attempt, and share its timeout.
   */
  retrySingly?: boolean;
  /** The function makes one request for all its tasks, so a batch counts once in the queue's limit. It excludes `retrySingly`. */
  oneRequest?: boolean;
}

/** One task in the call of a batch handler. */
export interface BatchItem<Input = unknown> {
  readonly input: Input;
  readonly job: Job & { readonly log: TaskLog };
}

/** What every batch handler gets. Code that needs no costs can take a BatchItem, which is easier to fake. */
export interface HandlerBatchItem<Input = unknown> extends BatchItem<Input> {
  readonly job: BatchItem["job"] & Costs;
}

export interface BatchContext {
  /** It aborts once the signals of all items have. */
  readonly signal: AbortSignal;
}

/** What a single handler would return or throw, a promise of that, or an entry of Promise.allSettled. */
export type ItemOutcome<Result = unknown> =
  Result | Error | PromiseLike<Result | Error> | PromiseSettledResult<Result | Error>;

/** Nothing completes all tasks. An array has an outcome for each item. Items that a Map leaves out are completed. */
export type BatchOutcomes<Result = unknown> =
  void | readonly ItemOutcome<Result>[] | ReadonlyMap<BatchItem, ItemOutcome<Result>>;

/** What it throws is the outcome of all items. */
export type BatchFunction<Input = unknown, Result = unknown, Item = BatchItem<Input>> = (
  items: readonly Item[],
  batch: BatchContext,
) => BatchOutcomes<Result> | PromiseLike<BatchOutcomes<Result>>;
