// The child process of a worker, with trouble at its start or its end.
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { once } from "node:events";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const { BAD_START } = process.env;
if (existsSync(BAD_START)) {
  rmSync(BAD_START);
  process.exit(3);
}
const handler = defineTask({ kind: "task" }).handle(async (input, { attempt }) => {
  if (input === "signal") await Promise.all([once(process, "SIGTERM"), process.kill(process.pid, "SIGTERM")]);
  if (input === "crash" && attempt === 1) {
    writeFileSync(BAD_START, "");
    process.exit(1);
  }
  return attempt;
});
const worker = new Worker(new Client(), { handlers: [handler], isolation: "process" });
process.on("SIGTERM", () => worker.stop().then(() => process.exit()));
await worker.run();
