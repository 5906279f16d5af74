// A worker whose handler stops at a breakpoint. Its argument is its isolation.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const handler = defineTask({ kind: "task" }).handle((input) => {
  // eslint-disable-next-line no-debugger
  debugger;
  return input;
});
await new Worker(new Client(), { handlers: [handler], isolation: process.argv[2], killAfter: 0 }).run();
