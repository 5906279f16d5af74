// The child process of a worker whose handler fails if another one is running, in any process.
import { mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const handler = defineTask({ kind: "task" }).handle(async ({ lock, crash }, { attempt }) => {
  if (crash && attempt === 1) process.exit(1);
  mkdirSync(lock);
  writeFileSync(`${lock}.used`, "");
  if (crash) await setTimeout(1500);
  rmdirSync(lock);
  return attempt;
});
await new Worker(new Client(), { handlers: [handler], isolation: "process", queues: ["default", "idle"] }).run();
