// The systems, and the settings that --tune tries for each row. A row without any has the defaults.
import { postgres, redis, switchyard } from "./servers.js";

const bull = (processes, concurrency, more) => ({
  ...{ processes, concurrency, autoPipelining: true, removeOnComplete: true },
  ...more,
});

// The first for empty handlers is from https://worker.graphile.org/docs/performance.
const graphile = (processes, concurrentJobs, localQueue, batchDelay = 0, maxPoolSize = 10) => ({
  ...{ processes, concurrentJobs, localQueue, batchDelay, maxPoolSize },
});

export const SYSTEMS = [
  {
    name: "switchyard",
    server: switchyard,
    backlog: 200_000,
    producer: 'export { Client, defineTask } from "@switchyard/sdk";',
    settings: {
      empty: [
        { processes: 1, concurrency: 1000 },
        { processes: 1, concurrency: 200 },
        { processes: 2, concurrency: 1000 },
      ],
      sleep: [
        { processes: 1, concurrency: 2000 },
        { processes: 1, concurrency: 5000 },
        { processes: 2, concurrency: 1000 },
      ],
    },
  },
  {
    name: "bullmq",
    server: redis,
    backlog: 30_000,
    producer: 'export { Queue } from "bullmq"; export { Redis } from "ioredis";',
    optional: ["pg"],
    settings: {
      empty: [
        bull(1, 200),
        bull(2, 100),
        bull(2, 100, { autoPipelining: false }),
        bull(1, 200, { removeOnComplete: false }),
      ],
      sleep: [bull(1, 500), bull(2, 300), bull(1, 1000), bull(2, 300, { autoPipelining: false })],
      "add-64": [{ autoPipelining: true }, { autoPipelining: false }],
    },
  },
  {
    name: "graphile-worker",
    server: postgres,
    backlog: 100_000,
    producer: 'export { makeWorkerUtils } from "graphile-worker";',
    optional: ["pg-native", "typescript"],
    settings: {
      empty: [graphile(1, 24, 500, 0, 25), graphile(2, 24, 500), graphile(2, 24, 2000, 5), graphile(2, 24, 5000, 5)],
      sleep: [graphile(2, 250, 500), graphile(1, 1000, 2000, 5), graphile(2, 500, 1000, 5), graphile(2, 500, 2000, 5)],
      "add-64": [{ maxPoolSize: 10 }, { maxPoolSize: 3 }, { maxPoolSize: 32 }],
      result: [], // It stores no results.
    },
  },
];
