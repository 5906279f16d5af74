// A worker, or its child process, with codecs and a batch handler that one input crashes.
import { Client, defineTask } from "@switchyard/sdk";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { Worker } from "@switchyard/sdk/worker";

const handler = defineTask({ kind: "task" }).handleBatch({ size: 3, wait: "1m" }, async (items) => {
  if (items.some(({ input }) => input === "crash")) process.exit(3);
  const cancelled = items.find(({ input }) => input === "cancel")?.job;
  if (cancelled) {
    await client.handleOf(cancelled, cancelled.id).cancel();
    while (!cancelled.signal.aborted) await new Promise((resolve) => setTimeout(resolve, 10));
    await new Promise((resolve) => setTimeout(resolve, 500)); // Longer than the parent's killAfter.
  }
  return items.map(({ job }) => ({ size: items.length, attempt: job.attempt }));
});
const client = new Client({ values: valueCodecs(encryption(`k1:${"A".repeat(43)}=`)) });
await new Worker(client, { handlers: [handler] }).run();
