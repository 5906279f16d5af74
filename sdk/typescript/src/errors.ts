import type { TaskHandle } from "./handle.js";
import type { TaskInfo, TaskState } from "./info.js";

/** Names a class, and makes `instanceof` work even if a program has loaded both the ES and the CommonJS modules. */
export function brand(type: { prototype: Error }, name: string): void {
  const mark = Symbol.for(`switchyard.${name}`);
  Object.defineProperties(type.prototype, { [mark]: {}, name: { value: name, writable: true, configurable: true } });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && mark in value;
    },
  });
}

export function messageOf(error: unknown): string {
  try {
    const message = (error as { message?: unknown } | null | undefined)?.message;
    if (typeof message === "string") return message;
    return typeof error === "string" ? error : (JSON.stringify(error) ?? String(error));
  } catch {
    return "an error that cannot be printed";
  }
}

export function typeOf(error: unknown): string {
  const { name, constructor } = Object(error) as { name?: unknown; constructor?: { name: string } };
  if (typeof name !== "string" || !name) return "Error";
  // Many subclasses do not set their name.
  return name === "Error" ? constructor?.name || name : name;
}

/** The base of all errors that this package throws. */
export class SwitchyardError extends Error {
  static {
    brand(this, "SwitchyardError");
  }
}

/** A problem with one field, such as `items[0].price`. The path of the whole value is empty. */
export interface Issue {
  readonly path: string;
  readonly message: string;
}

const SHOWN_ISSUES = 5;

/** A value or an option does not fit. Nothing was sent. */
export class InvalidInput extends SwitchyardError {
  static {
    brand(this, "InvalidInput");
  }

  /** @internal The issues are about an option, so they quote no stored value. */
  declare ofOption?: true;

  constructor(
    subject: string,
    readonly issues: readonly Issue[] = [],
  ) {
    const shown = issues.slice(0, SHOWN_ISSUES).map(({ path, message }) => (path ? `${path}: ${message}` : message));
    if (issues.length > SHOWN_ISSUES) shown.push(`and ${issues.length - SHOWN_ISSUES} more`);
    super(shown.length ? `${subject}: ${shown.join("; ")}` : subject);
  }
}

/** The server has refused a call. docs/errors.md lists the reasons. */
export class ServerError extends SwitchyardError {
  static {
    brand(this, "ServerError");
  }

  /** How many milliseconds the server asks to wait. */
  declare retryAfter?: number;
  /** After an add: the ID of the task. Repeat the add with it, and the task is added only once. */
  declare taskId?: string;

  constructor(
    readonly reason: string,
    readonly detail: string,
    retryAfter?: number,
  ) {
    super(`${detail} (${reason})`);
    if (retryAfter) this.retryAfter = retryAfter;
  }
}

/** No server has answered in time. The call may have taken effect. */
export class Unavailable extends ServerError {
  static {
    brand(this, "Unavailable");
  }
}

/** The server lacks a feature that the call needs. */
export class ServerTooOld extends ServerError {
  static {
    brand(this, "ServerTooOld");
  }
}

/** Some tasks were not added. `results` has a handle or an error for each task, in order. */
export class BatchError extends SwitchyardError {
  static {
    brand(this, "BatchError");
  }

  constructor(readonly results: readonly (TaskHandle | ServerError)[]) {
    const errors = results.filter((result) => result instanceof ServerError);
    super(`${errors.length} of ${results.length} tasks were not added; the first: ${errors[0]?.message}`);
  }
}

/** The task is dead, cancelled or expired. `type` and `details` are those of its last error. */
export class TaskFailed extends SwitchyardError {
  static {
    brand(this, "TaskFailed");
  }

  readonly state: TaskState;
  readonly type: string;
  readonly details: unknown;
  /** All that is known of the task. `info.error` has the handler's own message and stack. */
  declare readonly info: TaskInfo;

  constructor(info: TaskInfo) {
    const state = info.raw.death ? "dead" : info.state;
    super(
      [`${info.kind || "task"} ${info.id} is ${state}`, info.error?.type, info.error?.message]
        .filter(Boolean)
        .join(": "),
    );
    this.state = state;
    this.type = info.error?.type ?? "";
    this.details = info.error?.details;
    Object.defineProperty(this, "info", { value: info }); // Not enumerable, so that logs do not show the payload.
    if (info.error?.stack) this.stack = `${this.stack}\nIn the worker: ${info.error.stack}`;
  }
}

/** The task is completed, but its result has expired, is withheld or does not fit its schema. */
export class ResultUnavailable extends SwitchyardError {
  static {
    brand(this, "ResultUnavailable");
  }
}

/** The `timeout` of a wait is over. The task goes on. */
export class WaitTimeout extends SwitchyardError {
  static {
    brand(this, "WaitTimeout");
  }
}

/** Whether the server has refused a call for one of these reasons. */
export const hasReason = (error: unknown, ...reasons: string[]): boolean =>
  error instanceof ServerError && reasons.includes(error.reason);
