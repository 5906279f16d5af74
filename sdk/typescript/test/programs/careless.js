// A program with one of the mistakes that a first worker has.
import { createServer } from "node:http";
import { Client, defineTask } from "@switchyard/sdk";
import { isWorkerChild, Worker } from "@switchyard/sdk/worker";

const mistake = process.argv[2];
const client = new Client();
const task = defineTask({ kind: "task" });
const other = defineTask({ kind: "other", queue: "elsewhere" });
let signalled = false;
const handlers = [
  task.handle(async (_, job) => {
    await job.client.add(other);
    if (mistake === "progress") job.progress({ step: 1 });
    if (!signalled) process.kill(isWorkerChild ? process.ppid : process.pid, "SIGTERM");
    signalled = true;
  }),
  other.handle(() => {}),
];
const worker = new Worker(client, {
  handlers,
  killAfter: mistake === "server" ? 50 : "5s",
  queues: mistake === "queues" ? ["default"] : undefined,
  isolation: ["adds", "none"].includes(mistake) ? "process" : "none",
});

if (mistake === "server") createServer().listen(0, "127.0.0.1");
if (!isWorkerChild || mistake === "adds") await client.add(task);
if (mistake !== "run") await worker.run();
