// The child process of a worker. One task blocks it, once another is running beside it.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

let saved = 0;
const handler = defineTask({ kind: "task", timeout: "4s" }).handle(async (input, job) => {
  const again = job.checkpoint;
  if (again && input === "healthy") return job.attempt;
  await job.saveCheckpoint(true);
  if (again || ++saved === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  await new Promise(() => {});
});
await new Worker(new Client(), { handlers: [handler], isolation: "process" }).run();
