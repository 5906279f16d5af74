import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type AbortCode, Client, defineTask, type Job, RetryAfter, Snooze, TaskAborted } from "@switchyard/sdk";
import { type JobMiddleware, Worker, type WorkerOptions } from "@switchyard/sdk/worker";
import { describe, expect, onTestFinished } from "vitest";
import { aborted, file, gate, quiet, test, work } from "./helpers.js";

const task = defineTask({ kind: "task" });
const echo = task.handle((input) => input);

describe("handlers", () => {
  test("a retry sees the last error and the checkpoint", async ({ client }) => {
    const handler = task.handle(async (_, job) => {
      if (job.attempt > 1) return [job.attempt, job.maxAttempts, job.key, job.headers, job.lastError, job.checkpoint];
      await job.saveCheckpoint({ page: 3 });
      throw new RetryAfter(0, "busy");
    });
    work(client, { handlers: [handler] });
    const handle = await client.add(task, {}, { key: "k", headers: { a: "b" }, maxAttempts: 2 });
    expect(await handle.result()).toEqual([2, 2, "k", { a: "b" }, expect.stringContaining("busy"), { page: 3 }]);
  });

  test("a snooze uses no attempt", async ({ client }) => {
    let runs = 0;
    work(client, { handlers: [task.handle((_, job) => (++runs < 3 ? Promise.reject(new Snooze(1)) : job.attempt))] });
    expect([await (await client.add(task, {}, { maxAttempts: 1 })).result(), runs]).toEqual([1, 3]);
  });

  test("whatever is thrown fails the task, and the worker goes on", async ({ client }) => {
    class Custom extends Error {}
    const hostile = new Proxy({}, { get: () => expect.unreachable(), getPrototypeOf: () => expect.unreachable() });
    const cases: [unknown, string, string][] = [
      [new Custom("mine"), "Custom", "mine"],
      ["text", "Error", "text"],
      [undefined, "Error", "undefined"],
      [{ code: 7 }, "Error", '{"code":7}'],
      [new Error("\ud83d" + "x".repeat(1 << 20)), "Error", "xxx"],
      [hostile, "Error", "cannot be printed"],
    ];
    const handler = task.handle((i) => {
      throw cases[i as number]?.[0];
    });
    work(client, { handlers: [handler] });
    for (const [i, [, type, message]] of cases.entries()) {
      const result = (await client.add(task, i, { maxAttempts: 1 })).result();
      await expect(result).rejects.toMatchObject({ type, message: expect.stringContaining(message) });
    }
  });

  test("middleware runs around them, outermost first, and can replace their error", async ({ client }) => {
    const named =
      (name: string): JobMiddleware =>
      (job, next) =>
        next().catch((error) => Promise.reject(new Error(`${name} of ${job.kind} < ${error.message}`)));
    work(client, {
      handlers: [task.handle(() => Promise.reject(new Error("handler")))],
      middleware: [named("a"), named("b")],
    });
    await expect((await client.add(task, {}, { maxAttempts: 1 })).result()).rejects.toThrow(
      "a of task < b of task < handler",
    );
  });

  test("no more run at once than the concurrency", async ({ client }) => {
    const full = gate();
    let running = 0;
    const handler = task.handle(async () => {
      if (++running === 3) setTimeout(full.open, 50);
      await full;
      return running--;
    });
    const handles = await client.addMany(Array.from({ length: 12 }, () => task.prepare()));
    work(client, { handlers: [handler], concurrency: 3 });
    expect(Math.max(...((await Promise.all(handles.map((handle) => handle.result()))) as number[]))).toBe(3);
  });
});

describe("queues", () => {
  test("a worker serves those of its handlers, and leaves other kinds alone", async ({ client }) => {
    const mail = defineTask({ queue: "mails", kind: "mail" });
    const foreign = await client.add(defineTask({ kind: "foreign" }));
    work(client, { handlers: [echo, mail.handle(() => "sent")] });
    const handles = await client.addMany([task.prepare(7), mail.prepare()]);
    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual([7, "sent"]);
    expect(await foreign.info()).toMatchObject({ state: "ready", attempt: 0 });
  });

  test.for<[Partial<WorkerOptions>, RegExp]>([
    [{ queues: ["a", "b"], strictOrder: true }, /^a{8}b{8}$/],
    [{ queues: { a: 3, b: 1 } }, /^(?=.{16}$).*b.*a/],
  ])("%j sets their order", async ([options, pattern], { client }) => {
    const handles = await client.addMany([..."ba".repeat(8)].map((queue) => task.prepare({}, { queue })));
    let order = "";
    work(client, { handlers: [task.handle((_, job) => void (order += job.queue))], concurrency: 1, ...options });
    await Promise.all(handles.map((handle) => handle.result()));
    expect(order).toMatch(pattern);
  });

  test("a sticky task goes to the worker with that name", async ({ client }) => {
    const ran = gate<string>();
    for (const name of ["one", "two"])
      work(client, { handlers: [task.handle(() => ran.open(name))], stickyWorker: name });
    await expect.poll(() => client.add(task, {}, { stickyWorker: "two" })).toBeTruthy();
    expect(await ran).toBe("two");
  });
});

describe("the signal", () => {
  test.for<[AbortCode, string]>([
    ["cancelled", "cancelled"],
    ["timeout", "dead"],
    ["lease_lost", "dead"],
    ["shutdown", "ready"],
  ])("says %s, and the task is %s", async ([code, state], { yard, client }) => {
    const [started, stopped] = [gate<Job>(), gate<TaskAborted>()];
    const handler = task.handle(async (_, job) => {
      started.open(job);
      stopped.open(await aborted(job));
    });
    const worker = work(client, { handlers: [handler], stopTimeout: 0 });
    const handle = await client.add(task, {}, { maxAttempts: 1, timeout: code === "timeout" ? 200 : "1d" });
    const job = await started;
    if (code === "cancelled") await handle.cancel();
    if (code === "lease_lost") await yard.advance("1h");
    if (code === "shutdown") await worker.stop();
    expect(await stopped).toBeInstanceOf(TaskAborted);
    expect(await stopped).toMatchObject({ code });
    expect(job.throwIfAborted).toThrow(await stopped);
    await expect.poll(async () => (await handle.info()).state).toBe(state);
  });

  test("throwIfAborted ends a handler that blocks the event loop", async ({ client }) => {
    const handler = task.handle((_, job) => {
      for (;;) job.throwIfAborted();
    });
    work(client, { handlers: [handler], defaultTimeout: 100 });
    await expect((await client.add(task, {}, { maxAttempts: 1 })).result()).rejects.toMatchObject({ type: "Timeout" });
  });
});

describe("stopping", () => {
  test("a running handler may finish, and no other starts", async ({ client }) => {
    const [started, finish] = [gate(), gate()];
    const [first, second] = await client.addMany([task.prepare(), task.prepare()]);
    const handler = task.handle(async (_, job) => (started.open(), await finish, job.signal.aborted));
    const worker = work(client, { handlers: [handler], concurrency: 1 });
    await started;
    const stopped = worker.stop();
    finish.open();
    await stopped;
    expect(await first.info()).toMatchObject({ state: "completed", result: false });
    expect(await second.info()).toMatchObject({ state: "ready", attempt: 0 });
  });

  test.for<[string, (worker: Worker) => Promise<unknown>]>([
    ["with a signal that is aborted already", (worker) => worker.run({ signal: AbortSignal.abort() })],
    ["while it starts", (worker) => Promise.all([worker.run(), worker.stop()])],
    ["before it has run", (worker) => worker.stop()],
  ])("a worker that is stopped %s takes nothing, and can run later", async ([, stop], { client }) => {
    const handle = await client.add(task, 7);
    const listeners = process.listenerCount("SIGTERM");
    const worker = new Worker(client, { handlers: [echo], logger: quiet });
    await stop(worker);
    expect(await handle.info()).toMatchObject({ state: "ready", attempt: 0 });
    const running = worker.run();
    await expect(worker.run()).rejects.toThrow("running already");
    expect(await handle.result()).toBe(7);
    await Promise.all([worker.stop(), running]);
    expect(process.listenerCount("SIGTERM")).toBe(listeners);
  });

  test("a worker that waits for its server says so, and can be stopped", async ({ yard, client }) => {
    await yard.close();
    const warned = gate<string>();
    const worker = work(client, { handlers: [echo], logger: { ...quiet, warn: warned.open } });
    expect(await warned).toContain("waiting for the server");
    await worker.stop();
  });

  test("run rejects if a handler ignores its signal", async ({ client }) => {
    const started = gate();
    const handlers = [task.handle(() => (started.open(), gate()))];
    const worker = new Worker(client, { handlers, logger: quiet, stopTimeout: 0, killAfter: 50 });
    const running = worker.run();
    await Promise.all([client.add(task), started]);
    void worker.stop();
    await expect(running).rejects.toThrow(/still running|not stopped/);
  });
});

test("process isolation ends what a signal cannot, and replaces the process", async ({ client }) => {
  const options = { isolation: "process", entry: file("programs/isolated.js"), maxMemory: 200 << 20 } as const;
  work(client, { handlers: [echo], concurrency: 1, killAfter: 100, ...options });
  const run = async (input: string, timeout?: number) =>
    (await client.add(task, input, { maxAttempts: 1, timeout })).result();
  const pids = [process.pid, await run("pid")];
  for (const [input, type, message, timeout] of [
    ["spin", "Timeout", "", 200],
    ["exit", "WorkerCrashed", "exit code 3"],
    ["grow", "WorkerCrashed", "maxMemory is 200 MiB"],
  ] as const) {
    await expect(run(input, timeout)).rejects.toMatchObject({ type, message: expect.stringContaining(message) });
    pids.push(await run("pid"));
  }
  expect(new Set(pids).size).toBe(5);
});

test("a memory limit allows twice the processes, and lets their tasks end", async ({ client }) => {
  const directory = mkdtempSync(join(tmpdir(), "switchyard-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const until = join(directory, "go");
  const warnings: string[] = [];
  const logger = { ...quiet, warn: (line: string) => warnings.push(line) };
  const maxMemory = 200 << 20;
  work(client, {
    handlers: [echo],
    isolation: "process",
    entry: file("programs/roomy.js"),
    maxMemory,
    killAfter: 0,
    logger,
  });
  const slow = [];
  for (const warning of ["replacing it", "waits for tasks to end"]) {
    slow.push(await client.add(task, { fillTo: maxMemory + (8 << 20), until }, { maxAttempts: 1 }));
    await expect.poll(() => warnings.join(), { timeout: 60_000 }).toContain(warning);
  }
  const waiting = await client.add(task, {});

  writeFileSync(until, ""); // Now the old processes need a new one.
  const pid = await waiting.result();
  expect(await Promise.all(slow.map((handle) => handle.result()))).toEqual([pid, pid]);
});

test.for<[object, string]>([
  [{ handlers: [] }, "a worker needs handlers"],
  [{ handlers: [task] }, "what task.handle() returns"],
  [{ handlers: [echo, echo] }, "there are two for the kind task"],
  [{ concurrency: 0 }, "concurrency: expected a whole number"],
  [{ queues: { a: 0 } }, "a weight above 0"],
  [{ maxMemory: 1 << 30 }, 'maxMemory needs isolation: "process"'],
])("bad options are refused: %$", ([options, message]) => {
  expect(() => new Worker(new Client(), { handlers: [echo], ...options })).toThrow(message);
});

test("small completions ride on polls", async ({ client, yard }) => {
  const inputs = Array<string>(20).fill("small").with(10, "é".repeat(2100));
  const handles = await Promise.all(inputs.map((input) => client.add(task, input)));
  const worker = work(client, { handlers: [echo], concurrency: 1, prefetch: 0 });
  expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(inputs);
  await worker.stop();
  const metrics = await (await fetch(`http://${yard.address}/metrics`)).text();
  const calls = (method: string) =>
    [...metrics.matchAll(new RegExp(`switchyard_frontend_requests_total{.*${method}".*} (\\d+)`, "g"))].reduce(
      (sum, [, count]) => sum + Number(count),
      0,
    );
  expect(calls("CompleteTasks")).toBeOneOf([1, 2, 3]);
  expect(calls("PollTasks")).toBeLessThan(26);
});
