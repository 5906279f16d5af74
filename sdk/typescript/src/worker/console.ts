// Copies what handlers print to the logs of their tasks.
import { AsyncLocalStorage } from "node:async_hooks";
import type { TaskLog } from "../job.js";

const METHODS = ["debug", "log", "info", "warn", "error"] as const;

const current = new AsyncLocalStorage<TaskLog | undefined>();
let wrapped = false;

/** Runs an action whose calls of `console` also go to `log`. */
export function capturingConsole<T>(log: TaskLog, action: () => T): T {
  if (!wrapped) METHODS.forEach(wrap);
  wrapped = true;
  return current.run(log, action);
}

/** Runs an action whose output belongs to no task. */
export const withoutCapture = <T>(action: () => T): T => (wrapped ? current.run(undefined, action) : action());

function wrap(method: (typeof METHODS)[number]): void {
  const print = console[method].bind(console);
  console[method] = (...parts: unknown[]): void => {
    const log = current.getStore();
    withoutCapture(() => {
      log?.[method === "log" ? "info" : method](...parts);
      print(...parts);
    });
  };
}
