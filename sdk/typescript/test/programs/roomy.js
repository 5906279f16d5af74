// The child of a worker. A handler fills its memory, stays until a file exists, and then waits for a subtask.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const client = new Client();
const task = defineTask({ kind: "task" });
const kept = [];
const handler = task.handle(async ({ fillTo, until }) => {
  if (!until) return process.pid;
  while (process.memoryUsage.rss() < fillTo) kept.push(Buffer.alloc(4 << 20, 1));
  while (!existsSync(until)) await sleep(20);
  return (await client.add(task, {})).result();
});
await new Worker(client, { handlers: [handler], isolation: "process" }).run();
