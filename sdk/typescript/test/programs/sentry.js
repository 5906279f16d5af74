// A worker that reports to SENTRY_DSN. The input says how a task fails.
import { setTimeout as sleep } from "node:timers/promises";
import * as Sentry from "@sentry/node";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

Sentry.init();
const client = new Client();
const cached = new RangeError("no");
const handler = defineTask({ kind: "task" }).handle(async (how, { signal, steps }) => {
  await steps.sleep("a wait is no event", 1);
  if (how === "throws") throw cached;
  if (how === "dies") process.kill(process.pid, "SIGKILL");
  if (how === "forgets") setImmediate(() => JSON.parse("{"));
  await new Promise((resolve) => signal.addEventListener("abort", resolve));
});
// Only its first attempt fails. That ignores its signal, and goes on until the second has been leased.
const late = defineTask({ kind: "late" }).handle(async (how, job) => {
  if (job.attempt > 1) return;
  if (how === "dies") process.kill(process.pid, "SIGKILL");
  const handle = client.handleOf({ queue: job.queue }, job.id);
  while ((await handle.info()).attempt === 1) await sleep(50);
});
await new Worker(client, { handlers: [handler, late], isolation: process.argv[2], sentry: Sentry }).run();
