// The child process of a worker. Its input says how it misbehaves.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const kept = [];
const handler = defineTask({ kind: "task" }).handle((input) => {
  if (input === "pid") return process.pid;
  if (input === "exit") process.exit(3);
  if (input === "grow") kept.push(Buffer.alloc(200 << 20, 1));
  for (;;);
});
await new Worker(new Client(), { handlers: [handler], isolation: "process" }).run();
