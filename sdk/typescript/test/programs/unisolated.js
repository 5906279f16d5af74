// A worker without children. The task "bad" crashes it.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const handler = defineTask({ kind: "task" }).handle((input) => {
  if (input === "bad") return new Promise(() => void Promise.reject(new Error("a forgotten await")));
});
await new Worker(new Client(), { handlers: [handler] }).run();
