// Copies what handlers print to the logs of their tasks.
import { AsyncLocalStorage } from "node:async_hooks";
import type { TaskLog } from "../job.js";

const METHODS = ["debug", "log", "info", "warn", "error"] as const;

const current = new AsyncLocalStorage<{ log: TaskLog; only: boolean } | undefined>();
const wrappers: Partial<Record<(typeof METHODS)[number], unknown>> = {};
let wrapped = false;

/** Runs an action whose calls of `console` also go to `log`, or `only` there. */
export function capturingConsole<T>(log: TaskLog, only: boolean, action: () => T): T {
  // A logging library may have replaced a method since the last task.
  for (const method of METHODS) if (console[method] !== wrappers[method]) wrap(method);
  wrapped = true;
  return current.run({ log, only }, action);
}

/** Runs an action whose output belongs to no task. */
export const withoutCapture = <T>(action: () => T): T => (wrapped ? current.run(undefined, action) : action());

function wrap(method: (typeof METHODS)[number]): void {
  const print = console[method].bind(console);
  const wrapper = (...parts: unknown[]): void => {
    const capture = current.getStore();
    withoutCapture(() => {
      capture?.log[method === "log" ? "info" : method](...parts);
      if (!capture?.only) print(...parts);
    });
  };
  console[method] = wrapper;
  wrappers[method] = wrapper;
}
