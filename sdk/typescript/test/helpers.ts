import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type Client, defineTask, type Job, type TaskAborted } from "@switchyard/sdk";
import type { HandlerSteps } from "@switchyard/sdk/steps";
import { startTestServer, type TestServer } from "@switchyard/sdk/testing";
import { Worker, type WorkerOptions } from "@switchyard/sdk/worker";
import { test as base, onTestFinished, vi } from "vitest";

/** They run when the test ends, while its server is still there. */
export const cleanups: (() => Promise<unknown>)[] = [];

/** A test that names `yard` or `client` gets an empty server. */
export const test = base.extend<{ takeOver: boolean; yard: TestServer; client: Client }>({
  takeOver: true,
  yard: async ({ takeOver }, use) => {
    const yard = await startTestServer({ takeOver });
    await use(yard);
    await Promise.all(cleanups.splice(0).map((cleanup) => cleanup())).finally(() => yard.close());
  },
  client: ({ yard }, use) => use(yard.client),
});

export const exec = promisify(execFile);
export const file = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
export const quiet = { info() {}, warn() {}, error() {} };

export const flow = defineTask({ kind: "flow", maxAttempts: 1 });

/** Returns the handlers for a `flow` that only needs its steps. */
export const using = (run: (steps: HandlerSteps) => unknown) => [flow.handle((_, { steps }) => run(steps))];

/** Collects the warnings of clients and of `drain` until the test ends. */
export function warnings(): string[] {
  const texts: string[] = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text) => void texts.push(String(text)));
  onTestFinished(() => spy.mockRestore());
  return texts;
}

/** Runs a worker until the test ends. */
export function work(client: Client, options: WorkerOptions) {
  const worker = new Worker(client, { logger: quiet, ...options });
  const running = worker.run({ signal: new AbortController().signal });
  cleanups.push(async () => {
    await worker.stop({ now: true });
    await running;
  });
  return worker;
}

/** Returns a promise that `open` resolves. */
export function gate<T = void>() {
  const { promise, resolve } = Promise.withResolvers<T>();
  return Object.assign(promise, { open: resolve });
}

export function aborted({ signal }: Job): Promise<TaskAborted> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason);
    signal.addEventListener("abort", () => resolve(signal.reason));
  });
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}
