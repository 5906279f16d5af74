import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";
import { expect, onTestFinished, vi } from "vitest";
import { aborted, file, gate, quiet, test, work } from "./helpers.js";

const task = defineTask({ kind: "task", retry: { initial: 0 } });
const once = defineTask({ kind: "once", maxAttempts: 1 });
const handlers = [task.handle(() => "done")];

test("a worker stops while it waits for its first token", async () => {
  const asked = gate();
  const token = () => (asked.open(), new Promise<string>(() => {}));
  const worker = new Worker(new Client({ token, requestTimeout: "1h" }), { handlers, logger: quiet });
  const running = worker.run({ signal: new AbortController().signal });
  await asked;
  await worker.stop();
  await expect(running).resolves.toBeUndefined();
});

test("a logger that rejects is reported, and work goes on", async ({ client }) => {
  const printed = vi.spyOn(console, "error").mockReturnValue();
  onTestFinished(() => printed.mockRestore());
  work(client, { handlers, logger: { ...quiet, info: () => Promise.reject(new Error("no disk")) } });
  expect(await (await client.add(task)).result()).toBe("done");
  await vi.waitFor(() => expect(printed.mock.calls.join()).toContain("no disk"), 60_000);
});

test.for([
  ["a child that stops its worker on a signal finishes its task", "signal", 1],
  ["a replacement child that fails to start is started again", "crash", 2],
] as const)("%s", async ([, input, attempt], { client }) => {
  const directory = mkdtempSync(join(tmpdir(), "troubles-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  vi.stubEnv("BAD_START", join(directory, "bad"));
  work(client, { handlers, isolation: "process", entry: file("programs/troubled.js") });
  expect(await (await client.add(task, input)).result()).toBe(attempt);
});

test("each isolated worker of a program runs its own handlers", async ({ client }) => {
  const options = { isolation: "process", entry: file("programs/regions.js"), handlers, logger: quiet } as const;
  for (const queue of ["eu", "us"]) {
    work(client, { ...options, queues: [queue] });
    expect(await (await client.add(task, {}, { queue })).result()).toBe(queue);
  }
  await expect(new Worker(client, { ...options, queues: ["us"] }).run()).rejects.toThrow("cannot tell two workers");
});

test.for([
  ["tasks that have one attempt", { maxAttempts: 1 }, {}],
  ["a worker without prefetch", {}, { prefetch: 0 }],
  ["a worker with a kind that has one attempt", {}, { handlers: [once.handle(() => {})] }],
] as const)("nothing is fetched ahead for %s", async ([, taskOptions, workerOptions], { client }) => {
  await client.addMany(Array.from({ length: 400 }, () => task.prepare({}, taskOptions)));
  const [reached, release] = [gate(), gate()];
  let runs = 0;
  const handler = task.handle(() => (++runs > 300 ? (reached.open(), release) : undefined));
  const others = "handlers" in workerOptions ? workerOptions.handlers : [];
  work(client, { concurrency: 4, ...workerOptions, handlers: [handler, ...others] });
  await reached;
  const { ready } = (await client.queues.describe("default")).counts;
  release.open();
  expect(ready).toBeGreaterThanOrEqual(100 - 4);
});

test("a child does not take a worker of another server for its own", async ({ client }) => {
  const options = { isolation: "process", entry: file("programs/regions.js"), handlers } as const;
  work(client, { ...options, queues: ["asia"] });
  expect(await (await client.add(task, {}, { queue: "asia" })).result()).toBe("asia");
});

test("an interrupted task with atMostOnce is dead", async ({ client }) => {
  expect(() => task.handle(() => {}, { atMostOnce: true })).toThrow("needs maxAttempts: 1");
  const started = gate();
  const worker = work(client, {
    handlers: [once.handle((_, job) => (started.open(), aborted(job)), { atMostOnce: true })],
  });
  const [handle] = await Promise.all([client.add(once), started]);
  await worker.stop({ now: true });
  await expect(handle.result()).rejects.toMatchObject({ type: "Interrupted" });
});
