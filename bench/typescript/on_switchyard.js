import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";

// It has no schema, because the peers check nothing either.
const task = defineTask({ kind: "bench" });
const clientOf = (port) => new Client({ address: `127.0.0.1:${port}` });

export function connect(port) {
  const client = clientOf(port);
  return {
    add: (payload) => client.add(task, payload),
    addMany: (payloads) => client.addMany(payloads.map((payload) => task.prepare(payload))),
    call: async (payload) => (await client.add(task, payload)).result(),
    async unfinished() {
      const { ready, delayed, held, leased, dead } = (await client.queues.describe(task.queue)).counts;
      return ready + delayed + held + leased + dead;
    },
  };
}

export function work(port, { concurrency }, handler) {
  const logger = { ...console, info() {} };
  return new Worker(clientOf(port), { handlers: [task.handle(handler)], concurrency, logger }).run();
}
