// The measurements. Each returns one figure.
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { rig } from "./rig.js";

const SECONDS = 1.5;
/** V8 needs this long to optimize a client that has a core of its own. */
const WARM_UP = 2;

const all = (clients, ...command) => Promise.all(clients.map((client) => client(...command)));
const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

export function median(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

const drain = (handler) => (trial) =>
  rig(trial, async ({ clients, pause }) => {
    const { backlog } = trial.system;
    const [producer, ...workers] = await clients(1 + trial.settings.processes);
    await producer("connect");
    await producer("fill", backlog);
    assert.equal(await producer("unfinished"), backlog, "the server does not have the whole backlog");
    await all(workers, "work", handler);
    // Counting takes PostgreSQL some milliseconds, so it is done rarely.
    const samples = [];
    do {
      await pause(200);
      samples.push({ time: performance.now(), left: await producer("unfinished") });
    } while (samples.at(-1).left);
    assert.equal(new Set((await all(workers, "handled")).flat()).size, backlog, "some tasks were not handled");
    const middle = samples.filter(({ left }) => left <= 0.8 * backlog && left >= 0.05 * backlog);
    assert(middle.length > 2, "the backlog in systems.js is too small for this machine");
    return (1000 * (middle[0].left - middle.at(-1).left)) / (middle.at(-1).time - middle[0].time);
  });

const add = (call, processes, callers) => (trial) =>
  rig(trial, async ({ clients }) => {
    const producers = await clients(processes);
    for (const producer of producers) await producer("connect");
    await all(producers, "repeat", call, callers, processes > 2 ? 3 * WARM_UP : WARM_UP);
    const reports = await all(producers, "repeat", call, callers, SECONDS);
    assert.equal(await producers[0]("unfinished"), sum(await all(producers, "added")), "some tasks are not stored");
    return sum(reports.map(({ tasks }) => tasks)) / Math.max(...reports.map(({ seconds }) => seconds));
  });

const result = (trial) =>
  rig(trial, async ({ clients }) => {
    const [producer, worker] = await clients(2);
    await producer("connect");
    await worker("work", "echo");
    await producer("repeat", "result", 1, WARM_UP);
    return median((await producer("repeat", "result", 1, SECONDS)).times);
  });

const memory = (trial) =>
  rig(trial, async ({ clients, pause }) => {
    const [producer, worker] = await clients(2);
    await producer("connect");
    await producer("add");
    await worker("work", "empty");
    do await pause(500);
    while (await producer("unfinished"));
    return (await worker("resident")) / 1e6;
  });

async function bundle({ system }) {
  const { outputFiles } = await build({
    stdin: { contents: system.producer, resolveDir: import.meta.dirname },
    ...{ bundle: true, minify: true, write: false, format: "esm", platform: "node", mainFields: ["module", "main"] },
    external: system.optional,
  });
  return gzipSync(outputFiles[0].contents, { level: 9 }).length / 1000;
}

/** A row with `once` depends neither on syncing nor on the round. */
export const ROWS = {
  empty: { unit: "tasks/s", measure: drain("empty") },
  sleep: { unit: "tasks/s", measure: drain("sleep") },
  "add-64": { unit: "adds/s", measure: add("add", 2, 32) },
  "add-separate": { unit: "adds/s", measure: add("add", 16, 1) },
  "add-1": { unit: "adds/s", measure: add("add", 1, 1) },
  batch: { unit: "adds/s", measure: add("batch", 1, 1) },
  result: { unit: "ms", measure: result },
  memory: { unit: "MB", measure: memory, once: true },
  bundle: { unit: "KB", measure: bundle, once: true },
};
