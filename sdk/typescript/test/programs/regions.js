// Two workers that differ only in their queues and handlers.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const workers = ["eu", "us"].map((queue) => {
  const handlers = [defineTask({ kind: "task", queue }).handle(() => queue)];
  return new Worker(new Client(), { handlers, isolation: "process" });
});
await Promise.all(workers.map((worker) => worker.run()));
