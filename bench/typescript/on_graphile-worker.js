import { Logger, makeWorkerUtils, run } from "graphile-worker";

const logger = new Logger(() => (level, message) => level === "error" && console.error(message));

function optionsOf(port, settings) {
  const connectionString = `postgres://bench@127.0.0.1:${port}/postgres`;
  return { preset: { worker: { connectionString, logger, ...settings } } };
}

export async function connect(port, settings) {
  const utils = await makeWorkerUtils(optionsOf(port, settings));
  const query = (text) => utils.withPgClient((client) => client.query(text));
  return {
    add: (payload) => utils.addJob("bench", payload),
    addMany: (payloads) => utils.addJobs(payloads.map((payload) => ({ identifier: "bench", payload }))),
    // Autovacuum would come too late for a backlog that is seconds old, and the planner needs its statistics.
    filled: () => query("vacuum analyze graphile_worker._private_jobs"),
    unfinished: async () => Number((await query("select count(*) from graphile_worker._private_jobs")).rows[0].count),
  };
}

export async function work(port, { localQueue, batchDelay, ...settings }, handler) {
  if (localQueue) settings.localQueue = { size: localQueue };
  const options = optionsOf(port, { ...settings, completeJobBatchDelay: batchDelay, failJobBatchDelay: batchDelay });
  await (
    await run({ ...options, taskList: { bench: handler }, crontab: "" })
  ).promise;
}
