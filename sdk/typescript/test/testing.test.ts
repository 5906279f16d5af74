import { Client, defineTask, HoldQueue, RetryAfter, Snooze } from "@switchyard/sdk";
import { startTestServer } from "@switchyard/sdk/testing";
import { afterEach, expect, vi } from "vitest";
import { all, test } from "./helpers.js";

const task = defineTask({ kind: "task" });
const other = defineTask({ queue: "others", kind: "other" });
const echo = task.handle((input) => input);
afterEach(() => void vi.useRealTimers().unstubAllEnvs());

test("every client uses the newest server, which records what was added", async ({ yard }) => {
  const client = new Client();
  {
    await using inner = await startTestServer();
    await client.add(task, "inner");
    await yard.client.add(other);
    expect(inner.added()).toMatchObject([{ input: "inner" }]);
  }
  const handle = await client.add(task, "outer", { headers: { a: "b" } });
  expect(yard.added(task)).toEqual([{ kind: "task", input: "outer", headers: { a: "b" }, handle }]);
  expect(yard.added()).toHaveLength(2);
});

test("drain follows delays, retries, snoozes and the tasks that handlers add", async ({ yard, client }) => {
  const thrown = [new Error("plain"), new RetryAfter("1d"), new Snooze("30d")];
  const handler = task.handle(async (_, job) => {
    if (thrown.length) throw thrown.shift();
    job.progress(0.5, "half");
    await job.client.add(other);
  });
  await client.add(task, {}, { delay: "7d" });
  expect(await yard.drain([handler, other.handle(() => 7)])).toMatchObject([
    { verdict: "failed", error: { message: "plain" }, thrown: expect.any(Error) },
    { verdict: "failed", delay: 864e5 },
    { verdict: "released", delay: 30 * 864e5 },
    { verdict: "completed", progress: [{ fraction: 0.5, text: "half" }], job: { attempt: 3 } },
    { verdict: "completed", result: 7 },
  ]);
});

test("without skipDelays, a task runs once the clock is advanced", async ({ yard, client }) => {
  await client.add(task, 7, { delay: "1h" });
  expect(await yard.drain([echo], { skipDelays: false })).toEqual([]);
  await yard.advance("1h");
  expect(await yard.drain([echo], { skipDelays: false })).toMatchObject([{ result: 7 }]);
});

test("skipping a delay expires no result, and other kinds are left alone", async ({ yard, client }) => {
  const [early] = await client.addMany([task.prepare(1), task.prepare(2, { delay: "30d" }), other.prepare()]);
  await yard.drain([echo]);
  expect(await early.result()).toBe(1);
  expect(await all(client.queues.tasks("others"))).toMatchObject([{ state: "ready" }]);
});

test("a task that dies fails the drain, with what was thrown as the cause", async ({ yard, client }) => {
  const cause = new Error("bug");
  await client.add(task, {}, { maxAttempts: 2 });
  const draining = yard.drain([task.handle(() => Promise.reject(cause))]);
  await expect(draining).rejects.toMatchObject({ cause, message: expect.stringContaining("is dead: bug") });
});

test("a task that never ends fails the drain", async ({ yard, client }) => {
  await client.add(task);
  await expect(yard.drain([task.handle(() => Promise.reject(new Snooze(0)))])).rejects.toThrow("100 runs of task");
});

test("it works under fake timers, and with settings for another server", async () => {
  vi.useFakeTimers({
    now: 0,
    toFake: ["Date", "performance", "setTimeout", "clearTimeout", "setImmediate", "queueMicrotask"],
  })
    .stubEnv("SWITCHYARD_NAMESPACE", "production")
    .stubEnv("SWITCHYARD_LOG_LEVEL", "bad");
  await using yard = await startTestServer();
  const handle = await new Client().add(task, 7, { delay: "1h" });
  await yard.drain([echo]);
  expect(await handle.result()).toBe(7);
});

test.for(["2001-02-03T04:05:06Z", "2090-01-01T00:00:00Z"])("the clock follows a fake time of %s", async (today) => {
  const day = 24 * 3600_000;
  vi.useFakeTimers({ now: new Date(today) });
  await using yard = await startTestServer();
  const due = async () => (await yard.drain([echo], { skipDelays: false })).length;
  await yard.client.add(task, 1, { runAt: new Date(Date.now() + day) });
  await yard.client.add(task, 2, { delay: "2d" });
  expect(await due()).toBe(0);
  await yard.advance(day);
  expect(await due()).toBe(1);
  vi.advanceTimersByTime(day); // The server is there already.
  expect(await due()).toBe(0);
  vi.setSystemTime(Date.now() + day);
  await yard.client.add(task, 3, { delay: "1h" });
  expect(await due()).toBe(1);
});

test.for([
  ["no-such-switchyard", "put `switchyard` on PATH"],
  [process.execPath, "has not started"],
])("a program that is no server is an error: %$", async ([program, message]) => {
  await expect(startTestServer({ program })).rejects.toThrow(message);
});

test("drain skips the pauses of a rate limit", async ({ yard, client }) => {
  await client.queues.create("default", { rateLimit: 0.01 });
  await client.addMany([1, 2, 3].map((n) => task.prepare(n)));
  expect(await yard.drain([echo])).toHaveLength(3);
});

test("drain runs the task that a handler waits for, and rejects if it cannot", async ({ yard, client }) => {
  const waiting = task.handle(async () => (await client.add(other)).result());
  const handle = await client.add(task);
  await yard.drain([waiting, other.handle(() => 7)]);
  expect(await handle.result()).toBe(7);
  await client.add(task);
  await expect(yard.drain([waiting])).rejects.toThrow("drain cannot finish");
});

test("drain skips holds and the rate limit of a fairness key", async ({ yard, client }) => {
  await client.queues.create("default", { fairnessRateLimit: 0.1 });
  await client.addMany([1, 2, 3].map((n) => task.prepare(n, { fairnessKey: "ann" })));
  let runs = 0;
  const attempts = await yard.drain([task.handle(() => runs++ || Promise.reject(new HoldQueue("soon")))]);
  expect(attempts.map(({ verdict }) => verdict)).toEqual(["released", "completed", "completed", "completed"]);
});

test("a task that dies of its parent fails one drain, which runs its failure handler", async ({ yard, client }) => {
  const parent = await client.add(task);
  const { id } = await client.add(task, 7, { after: [parent], onFailure: other });
  await parent.cancel();
  const mourned: unknown[] = [];
  await expect(yard.drain([echo, other.handle((input, job) => mourned.push(input, job.failed))])).rejects.toThrow(
    `${id} is dead`,
  );
  expect(mourned).toMatchObject([7, { id, cause: "dependency_failed", dependency: { id: parent.id } }]);
  expect(await yard.drain([echo])).toEqual([]);
});

test("in strict mode, handlers time out and results expire", async () => {
  await using yard = await startTestServer({ strict: true });
  const [some, none] = await yard.client.addMany([
    task.prepare(1),
    task.prepare(0),
    other.prepare({}, { timeout: 50, maxAttempts: 1 }),
  ]);
  const failures: unknown[] = [];
  const handlers = [task.handle((n) => n || undefined), other.handle(() => new Promise(() => {}))];
  await yard.drain(handlers, { allowDead: true, onFailed: (attempt) => failures.push(attempt) });
  expect(failures).toMatchObject([{ dead: true, error: { type: "Timeout" } }]);
  expect([await some.result(), await none.result()]).toEqual([1, null]);
  await yard.advance("2h");
  await expect(some.result()).rejects.toMatchObject({ name: "ResultUnavailable" });
  expect(await none.result()).toBeNull();
});
