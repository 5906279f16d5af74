import { Queue, QueueEvents, Worker } from "bullmq";

const connectionOf = (port, enableAutoPipelining = false) => ({ host: "127.0.0.1", port, enableAutoPipelining });

export async function connect(port, { autoPipelining }) {
  const queue = new Queue("bench", { connection: connectionOf(port, autoPipelining) });
  await queue.waitUntilReady();
  let events;
  return {
    add: (data) => queue.add("bench", data),
    addMany: (payloads) => queue.addBulk(payloads.map((data) => ({ name: "bench", data }))),
    async call(data) {
      events ??= new QueueEvents("bench", { connection: connectionOf(port), lastEventId: "0" });
      return (await queue.add("bench", data)).waitUntilFinished(events);
    },
    unfinished: () => queue.getJobCountByTypes("waiting", "active", "delayed", "failed"),
  };
}

export function work(port, { concurrency = 1, autoPipelining, removeOnComplete }, handler) {
  return new Worker("bench", async (job) => handler(job.data), {
    connection: connectionOf(port, autoPipelining),
    concurrency,
    removeOnComplete: removeOnComplete ? { count: 0 } : undefined,
    autorun: false,
  }).run();
}
