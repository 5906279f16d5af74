// A worker that reports to SENTRY_DSN. The input says how a task fails.
import * as Sentry from "@sentry/node";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

Sentry.init();
const cached = new RangeError("no");
const handler = defineTask({ kind: "task" }).handle(async (how, { signal, steps }) => {
  await steps.sleep("a wait is no event", 1);
  if (how === "throws") throw cached;
  if (how === "dies") process.kill(process.pid, "SIGKILL");
  if (how === "forgets") setImmediate(() => JSON.parse("{"));
  await new Promise((resolve) => signal.addEventListener("abort", resolve));
});
await new Worker(new Client(), { handlers: [handler], isolation: process.argv[2], sentry: Sentry }).run();
