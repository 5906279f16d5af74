import {
  type BatchFunction,
  Client,
  defineTask,
  InvalidInput,
  NotRetryable,
  RetryAfter,
  type TaskHandle,
  type WorkflowJob,
} from "@switchyard/sdk";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { Worker } from "@switchyard/sdk/worker";
import { expect } from "vitest";
import { z } from "zod";
import { exec, file, gate, quiet, test, work } from "./helpers.js";

const task = defineTask({ kind: "task", input: z.number(), maxAttempts: 1 });
const untyped = defineTask({ kind: "task", maxAttempts: 1 });
const add = (client: Client, inputs: unknown[]) => client.addMany(inputs.map((input) => untyped.prepare(input)));
const outcomes = (handles: TaskHandle[]) =>
  Promise.all(handles.map((handle) => handle.result().catch((error) => error.type)));
const sizes: BatchFunction = (items) => items.map(() => items.length);
const leased = (client: Client) => expect.poll(async () => (await client.queues.describe("default")).counts.leased);

test("each way to answer gives the right outcomes, or fails all", async ({ yard, client }) => {
  const one = async ({ input }: { input: number }) => (input === 1 ? "done" : Promise.reject(new RangeError("no")));
  const mixed = ["done", "RangeError"];
  const both = (outcome: unknown) => [outcome, outcome];
  const lazy = (runs = 0) => ({ then: (resolve: (runs: number) => void) => resolve(++runs) });
  // @ts-expect-error A driver's result is no outcome.
  const insert: BatchFunction = () => ({ rowCount: 2 });
  const cases: [BatchFunction<number>, unknown[]][] = [
    [async () => {}, both(null)],
    [(items) => new Map(items.map((item) => [item, lazy()])), both(1)],
    [(items) => items.map(one), mixed],
    [(items) => Promise.allSettled(items.map(one)), mixed],
    [(items) => Promise.allSettled(items.map(() => Promise.reject("text"))), both("Error")],
    [(items) => Promise.all(items.map(one)), both("RangeError")],
    [(items) => new Map(items.toReversed().map((item) => [item, one(item)])), mixed],
    [(items) => new Map([[items.find(({ input }) => input === 2)!, new NotRetryable()]]), [null, "NotRetryable"]],
    [(items) => new Map(items.map(({ job }) => [job.id as never, 1])), both("InvalidBatchResult")],
    [() => [Promise.reject(new Error())], both("InvalidBatchResult")],
    [insert, both("InvalidBatchResult")],
    // @ts-expect-error The items are read-only.
    [(items) => items.sort(), both("TypeError")],
    [(items) => (items[0].job as WorkflowJob).steps.sleep("nap", 1), both("InvalidStep")],
  ];
  for (const [run, expected] of cases) {
    const handles = await add(client, [1, 2]);
    await yard.drain([task.handleBatch({ wait: "1h" }, run)], { allowDead: true });
    expect(await outcomes(handles), String(run)).toEqual(expected);
  }
});

test("bad options are refused", () => {
  for (const options of [{ size: 0 }, { size: 1001 }, { wait: -1 }, { atMostOnce: true }, { retrySingly: 2 }, sizes])
    expect(() => task.handleBatch(options as never, sizes)).toThrow(InvalidInput);
});

test("a bad payload dies alone", async ({ client }) => {
  const handles = await add(client, ["bad", 1, 2]);
  work(client, { handlers: [task.handleBatch({ size: 3, wait: "1m" }, sizes)] });
  expect(await outcomes(handles)).toEqual(["InvalidPayload", 2, 2]);
});

test.for([false, true])(
  "one slot fills batches, and takes turns with single tasks; hard limit: %s",
  async (enforceConcurrency, { client }) => {
    const single = defineTask({ kind: "single" });
    let running = 0;
    async function overlap() {
      const count = ++running;
      await client.queues.describe("default");
      running--;
      return count;
    }
    const handles = await add(client, Array(150).fill(1));
    const singles = await client.addMany([single.prepare(), single.prepare()]);
    const batched = task.handleBatch({ size: 50, wait: "1m" }, async (items) =>
      Array(50).fill([items.length, await overlap()]),
    );
    work(client, { handlers: [batched, single.handle(overlap)], concurrency: 1, enforceConcurrency });
    expect(await outcomes(handles)).toEqual(Array(150).fill([50, 1]));
    expect(await outcomes(singles)).toEqual([1, 1]);
  },
);

test("only a call that has failed is retried singly", async ({ yard, client }) => {
  const cases: [() => unknown, unknown[]][] = [
    [() => Promise.reject(new RangeError()), [1, "RangeError", 1]],
    [() => new NotRetryable(), [1, "NotRetryable", 1]],
    [() => Promise.reject(new RetryAfter(0)), Array(3).fill("RetryAfter")],
    [() => "no array", Array(3).fill("InvalidBatchResult")],
  ];
  for (const [answer, expected] of cases) {
    const handles = await add(client, [1, 0, 2]);
    const run: BatchFunction = (items, batch) =>
      items.every(({ input }) => input) ? sizes(items, batch) : (answer() as never);
    await yard.drain([task.handleBatch({ retrySingly: true }, run)], { allowDead: true });
    expect(await outcomes(handles), String(answer)).toEqual(expected);
  }
});

test("a worker warns once of batched tasks with one attempt", async ({ client }) => {
  const lines: string[] = [];
  const undeclared = defineTask({ kind: "undeclared" });
  const split = defineTask({ kind: "split", maxAttempts: 1 });
  const handlers = [
    task.handleBatch({}, sizes),
    undeclared.handleBatch({}, sizes),
    split.handleBatch({ retrySingly: true }, sizes),
  ];
  work(client, { handlers, logger: { ...quiet, warn: (line: string) => lines.push(line) } });
  await expect.poll(() => lines).toEqual([expect.stringContaining("tasks of task have one attempt")]);
  await outcomes(await client.addMany([undeclared, undeclared, split].map((t) => t.prepare(1, { maxAttempts: 1 }))));
  expect(lines.slice(1)).toEqual([expect.stringContaining("tasks of undeclared have one attempt")]);
});

test("a cancelled task leaves a filling batch, and a stop releases the rest", async ({ client }) => {
  const noticed = gate();
  const logger = { ...quiet, info: (line: string) => line.endsWith("cancelled") && noticed.open() };
  const [cancelled] = await add(client, [1]);
  const worker = work(client, { handlers: [task.handleBatch({ size: 2, wait: "1m" }, sizes)], logger });
  await leased(client).toBe(1);
  await cancelled.cancel();
  await noticed;
  expect(await outcomes(await add(client, [2, 3]))).toEqual([2, 2]);
  const [last] = await add(client, [4]);
  await expect.poll(() => last.info()).toMatchObject({ state: "leased" });
  await worker.stop();
  expect((await last.info()).state).toBe("ready");
});

test("middleware that admits one job at a time causes no deadlock", async ({ yard, client }) => {
  let lock = Promise.resolve();
  const handles = await client.addMany([1, 2].map((n) => task.prepare(n, { timeout: "10s" })));
  await yard.drain([task.handleBatch({}, sizes)], { middleware: [(_, next) => (lock = lock.then(next))] });
  expect(await outcomes(handles)).toEqual([1, 1]);
});

test("a batch that hangs, or waits for a subtask, gives up its slot", async ({ client }) => {
  const child = defineTask({ kind: "child" });
  const end = gate();
  const handler = task.handleBatch({ size: 2 }, (items) =>
    items.map(async ({ input }) => (input ? (await client.add(child)).result() : end)),
  );
  work(client, { handlers: [handler, child.handle(() => 7)], concurrency: 1, killAfter: 0 });
  const hanging = await client.addMany([0, 0].map((n) => task.prepare(n, { timeout: "1s" })));
  expect(await outcomes(hanging)).toEqual(["Timeout", "Timeout"]);
  expect(await outcomes(await add(client, [1, 1]))).toEqual([7, 7]);
  end.open();
});

const encrypting = new Client({ values: valueCodecs(encryption(`k1:${"A".repeat(43)}=`)) });
const entry = file("programs/batched.js");
const isolated = {
  handlers: [untyped.handleBatch({ size: 3, wait: "1m" }, sizes)],
  isolation: "process",
  entry,
} as const;

test("in a child, neither a cancellation nor a crash harms the other tasks", async ({ client }) => {
  work(encrypting, { ...isolated, killAfter: 100 });
  expect((await outcomes(await add(encrypting, ["cancel", 1, 2]))).slice(1)).toEqual(
    Array(2).fill({ size: 3, attempt: 1 }),
  );
  expect(await outcomes(await add(encrypting, ["crash", 1, 2]))).toEqual([
    "WorkerCrashed",
    ...Array(2).fill({ size: 1, attempt: 1 }),
  ]);
  await leased(client).toBe(0);
});

test("a child with other codecs than its parent is refused", async ({ client }) => {
  await expect(new Worker(client, { ...isolated, logger: quiet }).run()).rejects.toThrow("the same codecs");
});

test("after the crash of a worker, its tasks run singly", async ({ yard }) => {
  const handles = await encrypting.addMany(["crash", 1, 2].map((input) => untyped.prepare(input, { maxAttempts: 2 })));
  await expect(exec(process.execPath, [entry], { env: yard.env })).rejects.toMatchObject({ code: 3 });
  await yard.advance("10m");
  work(encrypting, { handlers: isolated.handlers });
  expect(await outcomes(handles)).toEqual([1, 1, 1]);
});

test.for(["drain", "worker"])("the last retry runs singly in a %s", async (place, { yard, client }) => {
  const twice = defineTask({ kind: "twice", input: z.number(), maxAttempts: 2 });
  const handler = twice.handleBatch({ size: 3, wait: "1h" }, (items) => {
    if (items.some(({ input }) => !input)) throw new RetryAfter(0);
    return items.map(() => items.length);
  });
  const [, ...others] = await client.addMany([0, 1, 2].map((input) => twice.prepare(input)));
  if (place === "drain") await yard.drain([handler], { allowDead: true });
  else work(client, { handlers: [handler], concurrency: 1 });
  expect(await outcomes(others)).toEqual([1, 1]);
});
