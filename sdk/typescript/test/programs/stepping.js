// The child process of a worker. It dies once two tasks have recorded a step in it.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

let recorded = 0;
const handler = defineTask({ kind: "flow" }).handle(async (_, { steps, log }) => {
  const first = await steps.run("pid", () => (log("in the step"), process.pid));
  if (first !== process.pid) return "replayed";
  log("last words");
  if (++recorded === 2) process.kill(process.pid, "SIGKILL");
  await new Promise(() => {});
});
await new Worker(new Client(), { handlers: [handler], isolation: "process" }).run();
