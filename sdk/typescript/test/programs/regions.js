// Workers that differ only in their queues or servers, and in their handlers.
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

const workers = [["eu"], ["us"], ["asia", "127.0.0.1:1"], ["asia"]].map(([queue, address]) => {
  const handlers = [defineTask({ kind: "task", queue }).handle(() => address ?? queue)];
  return new Worker(new Client({ address }), { handlers, isolation: "process" });
});
await Promise.all(workers.map((worker) => worker.run()));
