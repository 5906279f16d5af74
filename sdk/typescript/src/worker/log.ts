// Turns the calls of `job.log` into lines.
import { format } from "node:util";
import { messageOf } from "../errors.js";
import type { LogLevel, TaskLog } from "../job.js";
import * as r from "../rules.js";
import { warn } from "../warnings.js";
import type * as wire from "../wire.js";
import type { Scope } from "./steps/scope.js";
import { fit } from "./text.js";

const LEVELS: LogLevel[] = ["debug", "info", "warn", "error"];

export const taskLogs: r.Rule = (value) => (typeof value === "boolean" ? value : r.choice(LEVELS)(value));

export interface Author {
  replaying(): boolean;
  step(): Scope | undefined;
  write(line: wire.LogLine): void;
}

function textOf(parts: unknown[]): string {
  try {
    return format(...parts);
  } catch (error) {
    return `a line that cannot be printed: ${messageOf(error)}`;
  }
}

export function logOf(setting: boolean | LogLevel | undefined, author: Author): TaskLog {
  const least = setting ? LEVELS.indexOf(setting === true ? "info" : setting) : Infinity;
  const at =
    (level: LogLevel) =>
    (...parts: unknown[]): void => {
      if (setting === undefined) warn("job.log keeps nothing unless the worker has taskLogs: true");
      const rank = LEVELS.indexOf(level);
      if (rank < least || (rank < LEVELS.indexOf("warn") && author.replaying())) return;
      const { name: step, attempt: stepAttempt } = author.step() ?? {};
      author.write({ text: fit(textOf(parts)), level, time: new Date().toISOString(), step, stepAttempt });
    };
  return Object.assign(at("info"), { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") });
}
