// Vitest fails the run on any unhandled rejection, so each test checks that too.
import { Client, defineTask, NotRetryable, Snooze } from "@switchyard/sdk";
import { followLog, listSteps, redriveFromStep, StepFailed, type Steps, Suspended } from "@switchyard/sdk/steps";
import type { FailedAttempt, JobMiddleware } from "@switchyard/sdk/worker";
import { expect, vi } from "vitest";
import { z } from "zod";
import { all, file, gate, test, work } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 2, retry: { initial: 0 } });
const half = defineTask({ kind: "half", queue: "parts", input: z.number(), output: z.number() });
const halve = half.handle((n) => {
  if (n % 2) throw new NotRetryable("it is odd", { type: "Odd", details: { n } });
  return n / 2;
});
const using = (run: (steps: Steps) => unknown) => [flow.handle((_, { steps }) => run(steps)), halve];

test("a step has the same value on the first run and on a replay", async ({ yard, client }) => {
  const at = new Date(0);
  const action = vi.fn(() => ({ at, gone: undefined }));
  const seen: unknown[] = [];
  await client.add(flow);
  await yard.drain(
    using(async ({ run, sleep }) => {
      seen.push([
        await run("plain", action),
        await run("typed", z.date(), () => at),
        await run("void", () => {}),
        await run("null", () => null),
      ]);
      await sleep("nap", "1m");
    }),
  );
  expect(seen).toStrictEqual(Array(2).fill([{ at: at.toJSON() }, at, undefined, null]));
  expect(action).toHaveBeenCalledOnce();
});

test("drain skips sleeps, and stops at a signal until it comes or times out", async ({ yard, client }) => {
  const until = new Date(Date.now() + 40 * 60_000);
  const handlers = using(async (steps) => {
    await Promise.all([steps.sleep("for", "20m"), steps.sleep("until", until)]);
    const first = await steps.receiveAny("verdict", { yes: z.date(), no: z.string() });
    const late = await steps.receive("late", { timeout: "1d" });
    return [first?.name, first?.value instanceof Date, late === undefined, await steps.receive("early")];
  });
  const stops = async () => (await yard.drain(handlers)).map(({ suspendedAt, verdict }) => suspendedAt ?? verdict);
  const handle = await client.add(flow);
  await handle.signal("early");
  await expect(yard.timeOut(handle)).rejects.toThrow("waits at no step");
  expect(await stops()).toEqual(["for", "until", "verdict"]);
  expect(await stops()).toEqual([]);
  const { deadline } = (await listSteps(handle)).find(({ name }) => name === "until")!;
  expect(Math.abs(+deadline! - +until)).toBeLessThan(10 * 60_000);
  await handle.signal("yes", new Date());
  await expect(handle.signal("yes", 1)).rejects.toMatchObject({ reason: "SIGNAL_EXISTS" });
  expect(await stops()).toEqual(["late"]);
  await yard.timeOut(handle);
  expect(await stops()).toEqual(["completed"]);
  expect(await handle.result()).toEqual(["yes", true, true, null]);
});

test("drain can restart a handler after every step", async ({ yard, client }) => {
  const trace: string[] = [];
  await client.add(flow);
  const handlers = using(async (steps) => {
    trace.push("top");
    for (const name of ["a", "b"]) await steps.run(name, () => trace.push(name));
  });
  await yard.drain(handlers, { restartAfterSteps: true });
  expect(trace).toEqual(["top", "a", "top", "b", "top"]);
});

test("a race keeps its winner, and its loser is recorded", async ({ yard, client }) => {
  const won = gate<string>();
  const slow = vi.fn(() => won);
  const winners: string[] = [];
  await client.add(flow);
  await yard.drain(
    using(async ({ run, sleep }) => {
      winners.push(await Promise.race([run("slow", slow), run("fast", z.string(), () => "fast")]));
      won.open("slow");
      await sleep("nap", "1m");
    }),
  );
  expect(winners).toEqual(["fast", "fast"]);
  expect(slow).toHaveBeenCalledOnce();
});

test("neither allSettled nor a late await swallows a wait, a retry or a snooze", async ({ yard, client }) => {
  const flaky = vi
    .fn()
    .mockRejectedValueOnce(new Snooze("1s"))
    .mockRejectedValueOnce(new Error("away"))
    .mockReturnValue(1);
  await client.add(flow);
  const attempts = await yard.drain(
    using(async ({ run, sleep }) => {
      const outcomes = await Promise.allSettled([run("flaky", flaky), sleep("a", "1m")]);
      const [b, c] = [sleep("b", "1m"), sleep("c", "1m")];
      await b;
      await c;
      return outcomes.map(({ status }) => status);
    }),
  );
  expect(attempts.slice(0, 2)).toMatchObject([{ delay: 1000 }, { verdict: "failed", error: { message: "away" } }]);
  expect(attempts.at(-1)?.result).toEqual(["fulfilled", "fulfilled"]);
  expect(flaky).toHaveBeenCalledTimes(3);
});

test("a redrive repeats a failed step, although others have succeeded beside it", async ({ yard, client }) => {
  const failed = gate();
  const charge = vi.fn().mockRejectedValueOnce(new NotRetryable("declined")).mockReturnValue(1);
  const handlers = using(({ run }) =>
    Promise.all([
      run("charge", charge).finally(failed.open),
      run("with", async () => 2),
      run("after", () => failed.then(() => 3)),
    ]),
  );
  const handle = await client.add(flow);
  await expect(yard.drain(handlers)).rejects.toThrow('step "charge": declined');
  await client.queues.redrive("default");
  await yard.drain(handlers);
  expect(await handle.result()).toEqual([1, 2, 3]);
});

test("a redrive from a step renews its key and those after it", async ({ yard, client }) => {
  const keys: string[] = [];
  const handlers = using(async ({ run, key }) => {
    for (const name of ["a", "b", "c"]) await run(name, () => keys.push(key(name)));
    if (keys.length === 3) throw new NotRetryable();
  });
  const handle = await client.add(flow, {}, { key: "a&b" });
  await yard.drain(handlers, { allowDead: true });
  expect(await redriveFromStep(handle, "b")).toBe(2);
  await yard.drain(handlers);
  expect(new Set(keys).size).toBe(5);
  expect(await listSteps(handle)).toMatchObject([1, 4, 5].map((value) => ({ type: "run", state: "completed", value })));
});

test("children give their results, their outcomes or the root cause", async ({ yard, client }) => {
  let seen: unknown;
  const handle = await client.add(flow);
  const handlers = using(async (steps) => {
    const added = await steps.add("note", half.prepare(8));
    seen = [
      await steps.gather("all", [half.prepare(2), half.prepare(4)]),
      await steps.gatherSettled("each", [half.prepare(6), half.prepare(1)]),
      await added.result(),
    ];
    await steps.gather("last", [half.prepare(3)]);
  });
  const attempts = await yard.drain(handlers, { allowDead: true });
  expect(seen).toEqual([
    [1, 2],
    [
      { status: "fulfilled", value: 3 },
      { status: "rejected", reason: expect.any(StepFailed) },
    ],
    4,
  ]);
  expect(attempts.filter(({ job }) => job.kind === "half")).toHaveLength(6);
  await expect(handle.result()).rejects.toMatchObject({ type: "Odd", details: { n: 3 } });
});

test("a caller and a batch show their progress, and a gather can time out", async ({ yard, client }) => {
  const members = () => [half.prepare(2), defineTask({ kind: "unhandled" }).prepare()];
  const handlers = using((steps) => steps.gather("all", members(), { timeout: "30m" }).catch((error) => error.type));
  const caller = await client.add(flow);
  const final = await client.addBatch(members(), half.prepare(2));
  await yard.drain(handlers);
  for (const handle of [caller, final])
    expect((await handle.progress({ timeout: "20s" }).next()).value).toMatchObject({ fraction: 0.5 });
  await yard.advance("31m");
  await yard.drain(handlers);
  expect(await caller.result()).toBe("Timeout");
});

test("a mistake makes the task dead and names the step, even if it is caught", async ({ yard, client }) => {
  const mistakes: Record<string, (steps: Steps) => Promise<unknown>> = {
    "JSON has no Map": ({ run }) => run("x", () => new Map()),
    "expected number": ({ run }) => run("x", z.number(), () => "1" as never),
    "expected a function": ({ run }) => run("x", Promise.resolve() as never),
    "used twice": ({ sleep }) => Promise.all([sleep("x", 0), sleep("x", 0)]),
    "cannot nest": ({ run, sleep }) => run("outer", () => Promise.resolve().then(() => sleep("x", 0))),
    "a valid Date": ({ sleep }) => sleep("x", new Date(NaN)),
    "no option timout": ({ receive }) => receive("x", { timout: 1 } as never),
    "at least one signal": ({ receiveAny }) => receiveAny("x", []),
    "the input of half": ({ gather }) => gather("x", [half.prepare("1" as never)]),
    "no id": ({ add }) => add("x", half.prepare(2, { id: crypto.randomUUID() })),
    "unique value": ({ add }) => add("x", half.prepare(2, { unique: "u" })),
    bytes: ({ run }) => run("x", () => "x".repeat(20 << 20)),
  };
  const once = defineTask({ kind: "once", maxAttempts: 1 });
  const texts = [...Object.keys(mistakes), "atMostOnce"];
  const handles = await client.addMany(texts.map((text) => (text in mistakes ? flow : once).prepare(text)));
  const handlers = [
    flow.handle((text, { steps }) => mistakes[text as string](steps).catch(() => "caught")),
    once.handle((_, { steps }) => steps.sleep("x", 0), { atMostOnce: true }),
  ];
  await yard.drain(handlers, { allowDead: true });
  expect(await Promise.all(handles.map((handle) => handle.info()))).toMatchObject(
    texts.map((text) => ({
      state: "dead",
      attempt: 1,
      error: { type: "InvalidStep", message: expect.stringMatching(`^step "x": .*${text}`) },
    })),
  );
});

test("hooks see no wait, and attempts that count from the last step", async ({ client }) => {
  const [failures, thrown]: [FailedAttempt[], unknown[]] = [[], []];
  const wrap: JobMiddleware = (_, next) =>
    next().catch((cause) => {
      thrown.push(cause);
      throw new Error("wrapped", { cause });
    });
  const [a, b] = [1, 2].map(() => vi.fn().mockRejectedValueOnce(new Error("away")));
  const handlers = using(async ({ run, receive }) => {
    await run("a", a);
    await run("b", b);
    return receive("go");
  });
  const worker = work(client, { handlers, middleware: [wrap], onFailed: (attempt) => failures.push(attempt) });
  const handle = await client.add(flow);
  await expect.poll(async () => (await handle.info()).state).toBe("held");
  await handle.signal("go", 1);
  expect(await handle.result()).toBe(1);
  await worker.stop();
  expect(failures).toMatchObject(Array(2).fill({ attempt: 1, dead: false }));
  expect(thrown.at(-1)).toBeInstanceOf(Suspended);
});

test.extend({ takeOver: false })(
  "steps share a request without defaults, and children pass the middleware",
  async ({ yard }) => {
    const requests: object[][] = [];
    const client = new Client({
      address: yard.address,
      middleware: [(tasks, next) => (tasks.forEach(({ headers }) => (headers.tenant = "ann")), next())],
      fetch(url, init) {
        if (String(url).endsWith(":record")) requests.push(JSON.parse(init!.body as string).records);
        return fetch(url, init);
      },
    });
    const [caller] = using(async ({ run, gather }) => {
      await Promise.all(Array.from({ length: 50 }, (_, i) => run(`${i}`, () => i)));
      return gather("child", [half.prepare(2)]);
    });
    work(client, { handlers: [caller, half.handle((_, { headers }) => headers.tenant.length)] });
    expect(await (await client.add(flow)).result()).toEqual([3]);
    expect(requests[0].map(Object.keys)).toEqual(
      Array(50).fill(["leaseToken", "name", "value", "elapsed", "journalVersion"]),
    );
  },
);

test("steps and last lines outlast the crash of a child process", async ({ client }) => {
  const handles = await client.addMany([flow.prepare(), flow.prepare()]);
  work(client, {
    handlers: [flow.handle(() => {})],
    isolation: "process",
    entry: file("programs/stepping.js"),
    taskLogs: true,
  });
  for (const handle of handles) {
    expect(await handle.result()).toBe("replayed");
    expect((await all(followLog(handle))).map(({ text }) => text)).toEqual(["in the step", "last words"]);
  }
});
