// What handlers throw to decide what becomes of their task, and what tells them to stop.
import { brand } from "./errors.js";
import { type Duration, milliseconds, retryAfter } from "./rules.js";

/** A duration, or the text of the HTTP header Retry-After: seconds or a date. A number is always milliseconds. */
export type Delay = Duration | (string & {});

function delayOf(delay: Delay): number {
  const header = typeof delay === "string" ? retryAfter(delay, Date.now()) : NaN;
  return Math.max(milliseconds(isNaN(header) ? delay : header), 0);
}

export interface FailureOptions extends ErrorOptions {
  /** What callers and error groups see as the type. By default it is the name of the cause, or of this class. */
  type?: string;
  /** Any JSON value, for callers. */
  details?: unknown;
}

/** Makes the task dead without a retry. */
export class NotRetryable extends Error {
  static {
    brand(this, "NotRetryable");
  }

  readonly type?: string;
  readonly details?: unknown;

  constructor(message?: string, options: FailureOptions = {}) {
    super(message, options);
    this.type = options.type;
    this.details = options.details;
  }
}

/** Fails the attempt, and sets the time until the next one. */
export class RetryAfter extends Error {
  static {
    brand(this, "RetryAfter");
  }

  readonly delay: number;
  readonly type?: string;
  readonly details?: unknown;

  constructor(delay: Delay, message?: string, options: FailureOptions = {}) {
    super(message, options);
    this.delay = delayOf(delay);
    this.type = options.type;
    this.details = options.details;
  }
}

/** Runs the task again later, without using an attempt. */
export class Snooze extends Error {
  static {
    brand(this, "Snooze");
  }

  readonly delay: number;

  constructor(delay: Delay) {
    super("the task runs again later");
    this.delay = delayOf(delay);
  }
}

/** A service's missing or malformed header must not cost an attempt. */
function holdOf(delay: Delay | null | undefined): number {
  try {
    return delayOf(delay ?? "");
  } catch (error) {
    if (typeof (delay ?? "") !== "string") throw error;
    return 30_000;
  }
}

/** Snoozes the task, and holds back its whole queue for that time, on all workers. */
export class HoldQueue extends Snooze {
  static {
    brand(this, "HoldQueue");
  }

  constructor(delay: Delay | null | undefined) {
    super(holdOf(delay));
  }
}

/** Snoozes the task, and holds back all queues that share its queue's limit. A queue without one is held itself. */
export class HoldLimit extends Snooze {
  static {
    brand(this, "HoldLimit");
  }

  constructor(delay: Delay | null | undefined) {
    super(holdOf(delay));
  }
}

/** Snoozes the task, and holds back those with the same fairness key for that time, on all workers. */
export class HoldFairnessKey extends Snooze {
  static {
    brand(this, "HoldFairnessKey");
  }

  constructor(delay: Delay | null | undefined) {
    super(holdOf(delay));
  }
}

export type AbortCode = "cancelled" | "timeout" | "lease_lost" | "shutdown";

const MESSAGES: Record<AbortCode, string> = {
  cancelled: "the task was cancelled",
  timeout: "the attempt has run out of time",
  lease_lost: "the lease is lost, and another worker may have the task",
  shutdown: "the worker is stopping",
};

/** The `reason` of `job.signal`. */
export class TaskAborted extends Error {
  static {
    brand(this, "TaskAborted");
  }

  constructor(readonly code: AbortCode) {
    super(MESSAGES[code]);
  }
}
