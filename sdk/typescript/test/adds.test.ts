import { type AddMiddleware, type AddOptions, BatchError, Client, defineTask, NotRetryable } from "@switchyard/sdk";
import { describe, expect, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { all, test } from "./helpers.js";

const task = defineTask({ kind: "task" });
const square = defineTask({ queue: "squares", kind: "square", input: z.number(), output: z.number() });
const squares = square.handle((n) => n * n);
const sum = defineTask({ queue: "sums", kind: "sum" });
const sums = sum.handle((_, job) => job.parentResults(square));

describe("options", () => {
  test("each reaches the server", async ({ client }) => {
    const id = crypto.randomUUID();
    const runAt = new Date(Date.now() + 86_400_000);
    const cases: [AddOptions, object][] = [
      [{ id: id.toUpperCase() }, { id }],
      [{ queue: "other" }, { queue: "other" }],
      [{ delay: "1h" }, { state: "TASK_STATE_DELAYED" }],
      [{ delay: -5 }, { state: "TASK_STATE_READY" }],
      [{ runAt }, { runAt: expect.stringContaining(runAt.toISOString().slice(0, 19)) }],
      [{ timeToLive: "1h" }, { expiresAt: expect.any(String) }],
      [{ maxAttempts: 3 }, { maxAttempts: 3 }],
      [{ maxAttempts: -1 }, { maxAttempts: -1 }],
      [
        { retry: { initial: 1500, max: "1h30m", multiplier: 3, jitter: 0.5 } },
        { retry: { initialBackoff: "1.500s", maxBackoff: "5400s", multiplier: 3, jitter: 0.5 } },
      ],
      [{ retry: { initial: 0 } }, { retry: { noBackoff: true } }],
      [{ timeout: "2m" }, { timeout: "120s" }],
      [{ leaseTime: "45s" }, { leaseTime: "45s" }],
      [{ priority: 1 }, { priority: 1 }],
      [{ key: "a/b &é" }, { key: "a/b &é" }],
      [{ unique: "once" }, { unique: "once" }],
      [
        { fairnessKey: "tenant", fairnessWeight: 2 },
        { fairnessKey: "tenant", fairnessWeight: 2 },
      ],
      [{ headers: { tenant: "é" } }, { headers: { tenant: "é" } }],
      [{ keepResult: "2d" }, { keepResult: "172800s" }],
      [{ keepCompleted: "1d" }, { keepCompleted: "86400s" }],
      [{ batchSize: 2 }, { state: "TASK_STATE_HELD", waitingFor: "2" }],
    ];
    for (const [options, stored] of cases) {
      const { raw } = await (await client.add(task, {}, options)).info();
      expect.soft(raw, JSON.stringify(options)).toMatchObject(stored);
    }
  });

  test("those of an add override the definition's, and headers are merged", async ({ client }) => {
    const preset = defineTask({ kind: "preset", priority: 2, maxAttempts: 4, headers: { a: "1", b: "1" } });
    const handle = await client.add(preset, {}, { priority: 5, maxAttempts: undefined, headers: { b: "2" } });
    expect((await handle.info()).raw).toMatchObject({ priority: 5, maxAttempts: 4, headers: { a: "1", b: "2" } });
  });

  test("the same ID adds once", async ({ client }) => {
    const id = crypto.randomUUID();
    const handles = [await client.add(task, 1, { id }), await client.add(task, 1, { id })];
    expect(handles.map(({ alreadyAdded }) => alreadyAdded)).toEqual([false, true]);
    expect((await client.queues.describe("default")).counts.ready).toBe(1);
  });

  test.for([
    [{ value: "u", mode: "keep_first", untilStarted: true }, 1],
    [{ value: "u", window: "1h" }, 1],
    [{ value: "u", mode: "replace" }, 2],
    [{ value: "u", mode: "debounce", debounce: "1m", maxDelay: "1h" }, 2],
  ] as const)("unique %o runs one task", async ([unique, input], { yard, client }) => {
    await client.add(task, 1, { unique });
    const second = await client.add(task, 2, { unique });
    expect(await yard.drain([task.handle((input) => input)])).toHaveLength(1);
    expect(await second.result()).toBe(input);
  });

  test.for<[object, string]>([
    [{ priorty: 1 }, "there is no option priorty"],
    [{ attempts: 3 }, "use maxAttempts"],
    [{ jobId: "a" }, "use unique: value, which holds until the task ends"],
    [{ id: "order-1" }, "id: expected a UUID"],
    [{ queue: "a/b" }, "queue: expected a name"],
    [{ queue: ".." }, "queue: expected a name"],
    [{ delay: "soon" }, "delay: expected milliseconds"],
    [{ delay: "30" }, "delay: expected milliseconds"],
    [{ timeout: 0 }, "timeout: expected a duration above 0"],
    [{ runAt: new Date(NaN) }, "runAt: expected a valid Date"],
    [{ maxAttempts: 0 }, "maxAttempts: expected 1 or more"],
    [{ priority: 6 }, "priority: expected a priority from 1"],
    [{ retry: { delay: 1 } }, "retry: there is no option delay"],
    [{ unique: { value: "u", mode: "first" } }, "unique: invalid option: mode: expected one of"],
    [{ headers: { n: 1 } }, "headers: expected a string"],
    [{ after: ["id"] }, "after: expected the handle of a task"],
    [{ after: [Promise.resolve()] }, "got Promise"],
  ])("%o is refused", ([options, message]) => {
    expect(() => task.prepare({}, options)).toThrow(message);
  });

  test.for<[object, string]>([
    [{}, "a task needs a kind"],
    [{ name: "a" }, "use kind"],
    [{ kind: "a", input: {} }, "input: expected a Standard Schema"],
    [{ kind: "a", delay: 5 }, "there is no option delay"],
  ])("the definition %o is refused", ([definition, message]) => {
    expect(() => defineTask(definition as never)).toThrow(message);
  });
});

describe("many tasks", () => {
  test("addMany keeps their order over several requests and queues", async ({ client }) => {
    const tasks = Array.from({ length: 2100 }, (_, i) => task.prepare(i, { queue: i % 2 ? "odd" : "even" }));
    expect((await client.addMany(tasks)).map(({ id }) => id)).toEqual(tasks.map(({ id }) => id));
    const stored = await all(client.queues.tasks("odd"));
    expect(stored.map(({ input }) => input)).toEqual(Array.from({ length: 1050 }, (_, i) => 2 * i + 1));
    expect(await client.addMany([])).toEqual([]);
  });

  test("a BatchError has a handle or an error for each, and a repeat adds only the rest", async ({ client }) => {
    await client.queues.create("default", { maxLength: 1 });
    const tasks = [task.prepare(1), task.prepare(2)];
    const error = await client.addMany(tasks).catch((error) => error);
    expect(error).toBeInstanceOf(BatchError);
    expect(error.results).toMatchObject([{ id: tasks[0]?.id }, { reason: "QUEUE_FULL", taskId: tasks[1]?.id }]);
    await client.queues.update("default", { maxLength: null });
    expect(await client.addMany(tasks)).toMatchObject([{ alreadyAdded: true }, { alreadyAdded: false }]);
  });

  test("of concurrent adds, only those that the server refuses fail", async ({ client }) => {
    const inputs = [1, "x".repeat(20 << 20), 3];
    const adds = [...inputs.map((input) => client.add(task, input)), client.add(task, 4, { retry: { jitter: 7 } })];
    const settled = await Promise.allSettled(adds);
    expect(settled.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled", "rejected"]);
  });
});

describe("dependencies", () => {
  test("a task gets the results of its parents, in their order", async ({ yard, client }) => {
    const parents = [square.prepare(3, { delay: "1h", key: "k" }), square.prepare(2)];
    const [, , , child] = await client.addMany([
      sum.prepare(),
      parents[0]!,
      parents[1]!,
      sum.prepare({}, { after: parents }),
    ]);
    expect((await child.info()).state).toBe("held");
    await yard.drain([squares, sums]);
    expect(await child.result()).toEqual([9, 4]);
  });

  test("a dead parent kills its dependents, unless they ignore it", async ({ yard, client }) => {
    const after = [await client.add(square, 1)];
    const [strict, lenient] = await client.addMany([
      task.prepare({}, { after }),
      task.prepare({}, { after, ignoreFailedDependencies: true }),
    ]);
    const handlers = [square.handle(() => Promise.reject(new NotRetryable("no"))), task.handle(() => "ran")];
    await yard.drain(handlers, { allowDead: true });
    await expect(strict.result()).rejects.toMatchObject({ name: "TaskFailed", state: "dead" });
    expect(await lenient.result()).toBe("ran");
  });

  test.for([
    ["no members", [], []],
    ["members", [square.prepare(2), square.prepare(3)], [4, 9]],
    ["a merged member", [square.prepare(2), square.prepare(3, { unique: "u" })], [4, 25]],
  ] as const)(
    "the final task of a batch with %s gets their results",
    async ([, members, results], { yard, client }) => {
      await client.add(square, 5, { unique: "u" });
      const final = await client.addBatch(members, sum.prepare());
      await yard.drain([squares, sums]);
      expect(await final.result()).toEqual(results);
    },
  );

  test("the final task of a large batch waits for all members", async ({ client }) => {
    const final = await client.addBatch(
      Array.from({ length: 1001 }, (_, n) => square.prepare(n)),
      sum.prepare(),
    );
    expect((await final.info()).raw).toMatchObject({ state: "TASK_STATE_HELD", waitingFor: "1001" });
    expect((await client.queues.describe("squares")).counts.ready).toBe(1001);
  });

  test("the final task is not added if a member is refused", async ({ yard, client }) => {
    await client.queues.create("squares", { maxLength: 1 });
    await expect(client.addBatch([square.prepare(1), square.prepare(2)], sum.prepare())).rejects.toThrow(BatchError);
    expect(yard.added().map(({ kind }) => kind)).toEqual(["square"]);
  });

  test("a final task cannot be unique", async ({ client }) => {
    await expect(client.addBatch([], sum.prepare({}, { unique: "a" }))).rejects.toThrow("cannot be unique");
  });

  test("an open batch ends once it is closed", async ({ yard, client }) => {
    const final = await client.add(task, {}, { batchSize: -1 });
    await client.add(square, 2, { memberOf: final });
    const handlers = [squares, task.handle(() => {})];
    expect(await yard.drain(handlers)).toMatchObject([{ job: { kind: "square" } }]);
    await final.closeBatch(1);
    expect(await yard.drain(handlers)).toMatchObject([{ job: { id: final.id } }]);
  });
});

describe("middleware", () => {
  test("it runs outermost first, and can set headers", async ({ yard }) => {
    const events: string[] = [];
    const named =
      (name: string): AddMiddleware =>
      async (tasks, next) => {
        for (const { headers } of tasks) headers.path = (headers.path ?? "") + name;
        await next();
        events.push(`${name} ${yard.added().length}`);
      };
    const client = new Client({ middleware: [named("a"), named("b")] });
    const handles = [await client.add(task), await client.addBatch([task.prepare()], task.prepare())];
    for (const handle of handles) expect((await handle.info()).headers).toEqual({ path: "ab" });
    expect(events).toEqual(["b 1", "a 1", "b 3", "a 3"]);
  });

  test.for<[string, AddMiddleware, string]>([
    ["leave the add out", () => {}, "without calling next()"],
    ["swallow its error", (_, next) => next().catch(() => {}), "jitter"],
    ["lose its error by not waiting", (_, next) => void next(), "jitter"],
    ["set a header that is no text", ([one], next) => ((one!.headers.n = 1 as never), next()), "expected a string"],
  ])("it cannot %s", async ([, middleware, message], { yard }) => {
    const adding = new Client({ middleware: [middleware] }).add(task, {}, { retry: { jitter: 7 } });
    await expect(adding).rejects.toThrow(message);
    expect(yard.added()).toEqual([]);
  });
});

test("the server's warnings about adds and schedules are printed", async ({ client }) => {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  expect((await client.add(task, {}, { unique: "u", delay: "1h" })).warning).toBeUndefined();
  for (let i = 0; i < 2; i++) {
    const handle = await client.add(task, {}, { unique: { value: "u", mode: "run_again" }, timeToLive: "1m" });
    expect(handle.warning).toContain("was ignored");
  }
  expect(warn).toHaveBeenCalledOnce();
  await client.schedules.put(task.schedule("hourly", {}, { every: "1h", missed: "all", overlap: "skip" }));
  expect(String(warn.mock.lastCall)).toContain("all but one");
});
