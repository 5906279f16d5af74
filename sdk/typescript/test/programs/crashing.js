// The child process of a worker. One task crashes it, once two others are running beside it.
import { createReadStream } from "node:fs";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

let saved = 0;
const handler = defineTask({ kind: "task" }).handle(async (input, job) => {
  const again = job.checkpoint;
  if (again && input === "healthy") return job.attempt;
  await job.saveCheckpoint(true);
  if (again || ++saved === 3) createReadStream("missing.csv");
  await new Promise(() => {});
});
await new Worker(new Client(), { handlers: [handler], isolation: "process" }).run();
