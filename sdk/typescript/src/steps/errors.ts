import { brand } from "../errors.js";
import type { Failure } from "../info.js";
import type { TaskRef } from "../options.js";
import { NotRetryable, Snooze } from "../verdicts.js";

export const about = (step: string, text: string): string => `step ${JSON.stringify(step)}: ${text}`;

/** A step has failed for good. Uncaught, it makes the task dead with the `type` and `details` of the root cause. */
export class StepFailed extends NotRetryable {
  static {
    brand(this, "StepFailed");
  }

  declare readonly type: string;

  constructor(
    readonly step: string,
    { type, message, stack, details }: Failure,
    /** The child that has failed, if any. */
    readonly task?: TaskRef,
  ) {
    super(about(step, message), { type, details });
    if (stack) this.stack = stack;
  }
}

/** Ends a run at a wait, or because the worker is stopping. Like any Snooze it is no failure. Catching it changes nothing. */
export class Suspended extends Snooze {
  static {
    brand(this, "Suspended");
  }

  constructor(readonly step: string) {
    super(0);
    this.message = about(step, "the task is suspended, and its handler will start again");
  }
}
