// Where the jobs of a batch meet, after each has passed its own codecs, middleware and schema.
import { AsyncResource } from "node:async_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import type { BatchContext, BatchFunction } from "../batch-handler.js";
import type { Handler } from "../task.js";
import { RetryAfter, Snooze } from "../verdicts.js";
import { isError, outcomesOf } from "./batch-outcomes.js";
import type { RunningJob } from "./job.js";
import { printable } from "./texts.js";

// Middleware with a lock or a pool may admit some jobs only when others have ended. So the wait for all is limited, and
// the late ones get further calls.
const FIRST_WAIT = 1000;
const LATER_WAIT = 5;

interface Waiter {
  input: unknown;
  job: RunningJob;
  resolve: (result: unknown) => void;
  reject: (error: unknown) => void;
}

export class BatchCall {
  /** The jobs that have neither joined nor ended. */
  private readonly expected: Set<RunningJob>;
  private readonly joined = new Map<RunningJob, Waiter>();
  /** The function runs in the context in which the batch was made, not in that of one job's middleware. */
  private readonly context = new AsyncResource("SwitchyardBatch");
  private wait: number;
  private timer: NodeJS.Timeout | undefined;
  /** A batch has one slot, so its calls never overlap. */
  private calling = false;
  private called = false;

  constructor(
    private readonly handler: Handler,
    private readonly jobs: readonly RunningJob[],
  ) {
    this.expected = new Set(jobs);
    this.wait = Math.min(FIRST_WAIT, ...jobs.map(({ timeout }) => timeout / 20));
  }

  /** Settles as a single handler would for this job. */
  join(input: unknown, job: RunningJob): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.joined.set(job, { input, job, resolve, reject });
      this.stopExpecting(job);
    });
  }

  stopExpecting(job: RunningJob): void {
    this.expected.delete(job);
    this.schedule();
  }

  private schedule(): void {
    if (this.calling || !this.joined.size) return;
    if (this.expected.size) this.timer ??= setTimeout(() => void this.flush(), this.wait);
    else void this.flush();
  }

  private async flush(): Promise<void> {
    clearTimeout(this.timer);
    this.timer = undefined;
    this.wait = LATER_WAIT;
    this.calling = true;
    const waiters = this.take();
    if (waiters.length) await this.context.runInAsyncScope(() => this.call(waiters));
    this.calling = false;
    this.schedule();
  }

  /** Returns those that may still run, in the order of their delivery. */
  private take(): Waiter[] {
    const waiters: Waiter[] = [];
    for (const job of this.jobs) {
      const waiter = this.joined.get(job);
      if (waiter && !rejectIfAborted(waiter)) waiters.push(waiter);
    }
    this.joined.clear();
    return waiters;
  }

  private async call(waiters: Waiter[]): Promise<void> {
    // Outcomes go by position, so sorting the items in place must throw.
    const items = Object.freeze(waiters.map(({ input, job }) => Object.freeze({ input, job })));
    let returned: unknown;
    const first = (waiters[0] as Waiter).job;
    const unpaid = this.called && first.paidAsBatch;
    this.called = true;
    try {
      if (unpaid) await first.takeCost(); // The limit has counted only the first call.
      returned = await (this.handler.run as BatchFunction)(items, contextOf(waiters));
      if (isError(returned)) throw returned;
    } catch (error) {
      // The function may have wrapped a refusal, which must not cost the other tasks an attempt.
      return this.failed(waiters, waiters.map(({ job }) => job.costs?.refusal).find(Boolean) ?? error);
    }
    try {
      const outcomes = await outcomesOf(this.handler.task.kind, items, returned);
      for (const [i, outcome] of outcomes.entries()) {
        const { resolve, reject } = waiters[i] as Waiter;
        if (outcome.status === "fulfilled") resolve(outcome.value);
        else reject(outcome.reason);
      }
    } catch (error) {
      for (const { reject } of waiters) reject(error);
    }
  }

  private async failed(waiters: Waiter[], error: unknown): Promise<void> {
    const asksToWait = error instanceof Snooze || error instanceof RetryAfter;
    if (!this.handler.batch?.retrySingly || waiters.length === 1 || asksToWait) {
      for (const { reject } of waiters) reject(error);
      return;
    }
    const left = waiters.filter((waiter) => !rejectIfAborted(waiter));
    const job = left[0]?.job;
    job?.warnWorker(`its batch of ${waiters.length} has failed; retrying them singly: ${printable(job.client, error)}`);
    for (const waiter of left) if (!rejectIfAborted(waiter)) await this.call([waiter]);
  }
}

/** Reports whether it has. */
function rejectIfAborted({ job, reject }: Waiter): boolean {
  try {
    job.throwIfAborted();
    return false;
  } catch (reason) {
    reject(reason);
    return true;
  }
}

/** The signal is made on first use, since a job whose signal was read does not complete after an abort. */
function contextOf(waiters: Waiter[]): BatchContext {
  let signal: AbortSignal | undefined;
  return {
    get signal() {
      signal ??= afterAll(waiters.map(({ job }) => job.signal));
      return signal;
    },
  };
}

function afterAll(signals: AbortSignal[]): AbortSignal {
  const controller = new AbortController();
  let left = signals.length;
  for (const signal of signals) {
    const count = (): void => {
      left--;
      if (!left) controller.abort(signal.reason);
    };
    if (signal.aborted) count();
    else signal.addEventListener("abort", count);
  }
  return controller.signal;
}
