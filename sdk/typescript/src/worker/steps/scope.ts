// Tells in which step's function some code runs.
import { AsyncLocalStorage } from "node:async_hooks";

export interface Scope {
  name: string;
  /** For a step with attempts of its own. */
  attempt: number | undefined;
}

const storage = new AsyncLocalStorage<Scope & { run: object | undefined }>();

export async function inStep(run: object, name: string, action: () => unknown, attempt?: number): Promise<unknown> {
  const scope = { run: run as object | undefined, name, attempt };
  try {
    return await storage.run(scope, action);
  } finally {
    scope.run = undefined; // A connection that the step has opened keeps its context.
  }
}

export function currentStep(run: object): Scope | undefined {
  const scope = storage.getStore();
  return scope?.run === run ? scope : undefined;
}
