// Tells in which step's function some code runs.
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout } from "node:timers";

/** Before Node.js 24, tracking slows every promise of the process. So it ends when no step has run for this long. */
const IDLE = 1000;

export interface Scope {
  name: string;
  /** For a step with attempts of its own. */
  attempt: number | undefined;
}

const storage = new AsyncLocalStorage<Scope & { run: object | undefined }>();
let running = 0;
let timer: NodeJS.Timeout | undefined;

function rest(): void {
  if (!running) storage.disable();
}

export async function inStep(run: object, name: string, action: () => unknown, attempt?: number): Promise<unknown> {
  const scope = { run: run as object | undefined, name, attempt };
  running++;
  try {
    return await storage.run(scope, action);
  } finally {
    scope.run = undefined; // A connection that the step has opened keeps its context.
    running--;
    if (!running) timer = timer?.refresh() ?? setTimeout(rest, IDLE).unref();
  }
}

export function currentStep(run: object): Scope | undefined {
  const scope = storage.getStore();
  return scope?.run === run ? scope : undefined;
}
