// The handlers, and the worker that runs them.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { HoldFairnessKey, HoldQueue, NotRetryable, RetryAfter, Snooze } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";
import { script } from "./script.js";
import { tasks } from "./tasks.js";

const isolation = process.env.CONFORMANCE_ISOLATION;

const announce = (job) => job.progress(0.5, String(process.pid));

const code = {
  script,
  echo: ({ value }) => value,
  typed: ({ record }) => record,
  throw({ message }) {
    throw new Error(message);
  },
  fail({ type, message, details, retry_after: seconds }) {
    const options = { type, details };
    throw seconds ? new RetryAfter(1000 * seconds, message, options) : new NotRetryable(message, options);
  },
  snooze({ seconds }) {
    throw new Snooze(1000 * seconds);
  },
  async checkpoint({ value }, job) {
    if (job.attempt > 1) return job.checkpoint;
    await job.saveCheckpoint(value);
    throw new Error("saved");
  },
  async sleep({ seconds }, job) {
    announce(job);
    await sleep(1000 * seconds, undefined, { signal: job.signal });
  },
  async wait({ file }, job) {
    announce(job);
    while (!existsSync(file)) await sleep(20, undefined, { signal: job.signal });
    return file;
  },
  block({ seconds }) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * seconds);
  },
  spin(_, job) {
    announce(job);
    for (;;);
  },
  poison({ how }) {
    if (how === "exit") process.exit(3);
    if (how === "kill") process.kill(process.pid, "SIGKILL");
    return new Promise(() => {});
  },
  mourn(input, { failed: { id, kind, cause, error } }) {
    return { input, id, kind, cause, type: error.type, message: error.message };
  },
  alert: (_, job) => job.failed.error.type,
  hold({ retry_after, key }) {
    throw key ? new HoldFairnessKey(retry_after) : new HoldQueue(retry_after);
  },
  gather: (_, job) => job.parentResults(tasks.echo),
  nest: async (input, job) => (await job.client.add(tasks.echo, input)).result(),
  crash(_, job) {
    if (job.attempt > 1) return;
    if (isolation) process.kill(process.pid, "SIGKILL");
    throw new TypeError("crashed");
  },
};

async function batch(items, { signal }) {
  for (const { input, job } of items) {
    if (input.message) throw new Error(input.message);
    if (input.seconds) throw new Snooze(1000 * input.seconds);
    if (!input.file) continue;
    announce(job);
    while (!existsSync(input.file)) await sleep(20, undefined, { signal });
  }
  return items.map(() => items.length);
}

export function work(client, options) {
  const handlers = Object.entries(code).map(([kind, run]) => tasks[kind].handle(run));
  if (process.env.CONFORMANCE_BATCHES)
    handlers.push(tasks.batch.handleBatch({ size: 3, wait: "1h", retrySingly: true }, batch));
  const entry = isolation && new URL("child.js", import.meta.url);
  return new Worker(client, { handlers, isolation, entry, taskLogs: true, ...options }).run();
}
