import { parentPort } from "node:worker_threads";
import type { FromThread, Level, Outcome } from "../messages.js";
import type { Lease } from "./leases.js";

export const post = (message: FromThread): void => parentPort?.postMessage(message);

/** The program's logger is in the main thread. */
export const log = (level: Level, message: string): void => post({ type: "log", level, message });

export function logFailure(lease: Lease, { verdict, delay, error }: Outcome): void {
  if (!error) return;
  const { attempt, maxAttempts } = lease.task;
  const last = verdict === "dead" || attempt === maxAttempts;
  const then = last ? "is dead" : `will be retried${delay === undefined ? "" : ` in ${delay / 1000} s`}`;
  // A stack starts with the message, unless the error was made by the worker.
  const stack = error.stack ?? "";
  const why =
    stack.includes(error.message) && stack.startsWith(error.type) ? stack : `${error.type}: ${error.message}\n${stack}`;
  log(last ? "error" : "warn", `${String(lease)} has failed in attempt ${attempt}, and ${then}: ${why.trimEnd()}`);
}
