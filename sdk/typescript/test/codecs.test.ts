import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { Client, defineTask, InvalidInput, NotRetryable } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import { startTestServer } from "@switchyard/sdk/testing";
import {
  type Codec,
  directory,
  encryption,
  InvalidEnvelope,
  offload,
  valueCodecs,
  ValueUnavailable,
} from "@switchyard/sdk/values";
import * as v from "valibot";
import { expect, onTestFinished } from "vitest";
import { keyed } from "../src/worker/steps/digest.js";
import { all, gate, quiet, test, warnings, work } from "./helpers.js";
import { REPOSITORY } from "./snippets.js";

const vectors = JSON.parse(readFileSync(join(REPOSITORY, "internal/test/conformance/testdata/envelopes.json"), "utf8"));
const [NEW, OLD] = vectors.keys.split(",");
const SECRET = "top-secret";
const LARGE = SECRET.repeat(200_000);
const echo = defineTask({ kind: "echo" });
const flow = defineTask({ kind: "flow" });
const echoing = echo.handle((input) => input);
const clientWith = (...codecs: Codec[]) => new Client({ values: valueCodecs(...codecs) });

function memory(beforePut?: () => unknown) {
  const stored = new Map<string, Uint8Array>();
  return offload({
    async put(name, data) {
      await beforePut?.();
      stored.set(name, data);
    },
    get: (name) => stored.get(name),
  });
}

test("the shared vectors are read, and one that fails does not break a list", async ({ client }) => {
  const get = (name: string) => vectors.store[name] && Buffer.from(vectors.store[name], "base64");
  for (const { name, stored } of vectors.values) await client.add(echo, stored, { headers: { name } });
  const tenants = { keys: (tenant: string) => vectors.tenants[tenant] };
  const tasks = await all(
    clientWith(encryption(vectors.keys, { tenants }), offload({ put() {}, get })).queues.tasks("default"),
  );
  for (const { name, format, data, error } of vectors.values) {
    const { input, valueError, state } = tasks.find(({ headers }) => headers.name === name)!;
    expect([state, input, valueError?.name], name).toEqual([
      "ready",
      format === "json" ? JSON.parse(data) : data || undefined,
      error,
    ]);
  }
});

test("digests are those of the shared vectors", async () => {
  const values = valueCodecs(encryption(vectors.keys));
  const { signal, child } = vectors;
  const sent = gate<string>();
  const client = new Client({
    values,
    async fetch(_, request) {
      sent.open(request!.body as string);
      return new Response("{}");
    },
  });
  await client.handleOf(echo, signal.task).signal(signal.name, JSON.parse(signal.json));
  expect(JSON.parse(await sent).value.json[1].digests).toEqual(signal.digests);
  expect(keyed(values as never, [child.plain], [])).toEqual([child.keyed[0]]);
  for (const digest of [child.plain, ...child.keyed])
    expect(keyed(values as never, [child.plain], [{ digest }])).toEqual([digest]);
  expect(() => keyed(undefined, [child.plain], [{ digest: child.keyed[0] }])).toThrow(ValueUnavailable);
});

test("every kind of value is encrypted, and large ones pass through a directory", async () => {
  const root = mkdtempSync(join(tmpdir(), "values-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const store = join(root, "new/store");
  // Reading a value that was stored plain fails.
  const values = valueCodecs(encryption(NEW, { refusePlain: true }), offload(directory(store)));
  await using yard = await startTestServer({ values });
  const { client } = yard;
  const final = defineTask({ kind: "final" });
  const failing = defineTask({ kind: "failing", onFailure: echo });
  const handlers = [
    echoing,
    final.handle((_, job) => job.parentResults()),
    failing.handle(async (input, job) => {
      if (job.checkpoint === input) throw new NotRetryable("resumed");
      await job.saveCheckpoint(input);
      throw new Error("saved");
    }),
    flow.handle(async (input, { steps }) => {
      if (input === SECRET) return steps.continueAsNew([input]);
      await steps.run("nothing", () => {});
      await steps.add("add", echo.prepare(SECRET));
      const large = await steps.run("large", () => LARGE);
      return [
        input,
        large === LARGE,
        await steps.gather("gather", [echo.prepare(SECRET)]),
        await steps.receive("signal"),
        (await steps.nextMessage("next", "message"))?.value,
      ];
    }),
  ];
  const run = await client.add(flow, SECRET);
  const batch = await client.addBatch([echo.prepare(SECRET)], final.prepare());
  const dead = await client.add(failing, SECRET);
  await client.schedules.put(echo.schedule("rare", SECRET, { every: "300d" }));
  await client.schedules.run("default", "rare");
  const hooked: unknown[] = [];
  const attempts = await yard.drain(handlers, {
    allowDead: true,
    onCompleted: ({ kind, input, result }) => kind === "echo" && hooked.push(input, result),
  });
  await run.signal("signal", SECRET);
  await run.send("message", SECRET);
  await yard.drain(handlers);

  expect(await run.result()).toEqual([[SECRET], true, [SECRET], SECRET, SECRET]);
  expect(await batch.result()).toEqual([SECRET]);
  expect(await dead.info()).toMatchObject({
    input: SECRET,
    error: { message: "resumed" },
  });
  expect(hooked).toEqual(Array(10).fill(SECRET));
  expect(attempts.find(({ job }) => job.kind === "echo")?.result).toBe(SECRET);
  expect(yard.added(flow)[0].input).toBe(SECRET);
  const steps = await listSteps(run);
  expect(steps.find(({ name }) => name === "next")?.value).toBe(SECRET);
  const tasks = await all(client.queues.tasks("default", { states: ["completed", "dead"] }));
  expect(
    JSON.stringify([...steps, ...tasks, ...(await all(client.schedules.list()))].map(({ raw }) => raw)),
  ).not.toContain(SECRET);
  expect(readdirSync(store).map((name) => readFileSync(join(store, name)).includes(SECRET))).toEqual([false]);
});

test.for(["waiting", "redriven"])(
  "reordered children of a %s gather match after a rotation",
  async (how, { client }) => {
    const handlers = (inputs: number[], broken: boolean) => [
      echo.handle((n) => (broken && n === 1 ? Promise.reject(new NotRetryable()) : n)),
      flow.handle(async (_, { steps }) => {
        const results = await steps.gather(
          "all",
          inputs.map((n) => echo.prepare(n)),
        );
        await steps.receive("go");
        return results;
      }),
    ];
    const { id } = await client.add(flow);
    const rotated = clientWith(encryption(vectors.keys));
    const handle = rotated.handleOf(flow, id);
    const before = work(clientWith(encryption(OLD)), { handlers: handlers([1, 2, 3], how === "redriven") });
    await expect.poll(() => handle.info()).toMatchObject(how === "redriven" ? { state: "dead" } : { step: "go" });
    await before.stop();
    await client.queues.redrive("default", { ids: how === "redriven" ? [id] : [] });
    await handle.signal("go");
    work(rotated, { handlers: handlers([3, 1, 2], false) });
    expect(await handle.result()).toEqual([3, 1, 2]);
  },
);

test("a repeated signal is the same after a rotation", async ({ client }) => {
  const { id } = await client.add(flow);
  const signal = (keys: string, value: number) => clientWith(encryption(keys)).handleOf(flow, id).signal("paid", value);
  await signal(OLD, 1);
  await signal(vectors.keys, 1);
  await expect(signal(vectors.keys, 2)).rejects.toThrow("SIGNAL");
});

test("a plain backlog and a lookalike pass, unless plain values are refused", async ({ client }) => {
  const offloading = clientWith(memory());
  const worker = work(offloading, { handlers: [echoing] });
  const plain = await client.add(echo, 1);
  expect(await plain.result()).toBe(1);
  const lookalike = vectors.values[0].stored;
  expect(await (await offloading.add(echo, lookalike)).result()).toEqual(lookalike);
  await worker.stop();
  const refusing = clientWith(encryption(NEW, { refusePlain: true }));
  work(refusing, { handlers: [echoing] });
  await expect((await client.add(echo, 1)).result()).rejects.toMatchObject({ type: "InvalidEnvelope" });
  await expect(refusing.handleOf(echo, plain.id).result()).rejects.toThrow(InvalidEnvelope);
});

test.for(["key k2", "option values"])("a task outlives a worker without the %s", async (cause, { yard, client }) => {
  const typed = defineTask({ kind: "typed", input: v.string(), maxAttempts: 2, retry: { initial: 0 } });
  const handlers = [typed.handle((input) => input)];
  const right = clientWith(encryption(NEW));
  const handle = await right.add(typed, SECRET);
  const released = gate<string>();
  const logger = { ...quiet, warn: (line: string) => line.includes("last attempt") && released.open(line) };
  const worker = work(cause === "key k2" ? clientWith(encryption(OLD)) : client, { handlers, logger });
  expect(await released).toContain(cause);
  await worker.stop();
  await yard.advance("10s");
  work(right, { handlers });
  expect(await handle.result()).toBe(SECRET);
});

test("a slow or failing store reorders neither adds nor steps, and repeats no work", async ({ client }) => {
  await client.queues.create("default", { ordered: true });
  const slow = clientWith(memory(() => client.queues.describe("default")));
  await Promise.all([LARGE, "small"].map((input) => slow.add(echo, input, { key: "one" })));
  const lengths: number[] = [];
  work(slow, { handlers: [echo.handle((input) => lengths.push(String(input).length))] });
  await expect.poll(() => lengths).toEqual([LARGE.length, 5]);

  let puts = 0;
  let calls = 0;
  const handler = flow.handle(async (_, { steps }) => {
    const large = steps.run("large", () => LARGE + ++calls);
    const winner = await Promise.race([large, steps.run("small", () => ""), steps.receive("never")]);
    await steps.sleep("replay", 1);
    return winner === LARGE + 1;
  });
  work(clientWith(memory(() => ++puts < 3 && Promise.reject(new Error("down")))), { handlers: [handler] });
  expect(await (await client.add(flow)).result()).toBe(true);
});

test("small adds stay behind a large one with their key, even if one between them is refused", async ({ client }) => {
  const encrypting = clientWith(encryption(NEW));
  const sizes = [600_000, 1, 2, 1_200_000, 3, 4];
  for (const queue of ["a", "b", "c", "d", "e"]) {
    await client.queues.create(queue, { ordered: true });
    await Promise.allSettled(sizes.map((size) => encrypting.add(echo, "x".repeat(size), { queue, key: "one" })));
    const lengths: number[] = [];
    work(encrypting, { queues: [queue], handlers: [echo.handle((input) => lengths.push(String(input).length))] });
    await expect.poll(() => lengths).toEqual([600_000, 1, 2, 3, 4]);
  }
});

test("the errors of schemas quote no values", async () => {
  await using yard = await startTestServer({ values: valueCodecs(encryption(NEW)) });
  const typed = defineTask({ kind: "flow", input: v.number() });
  const bad = SECRET as never;
  for (const handler of [
    typed.handle(() => {}),
    defineTask({ kind: "flow", output: v.record(v.string(), v.number()) }).handle(() => ({ [SECRET]: bad })),
    flow.handle((_, { client }) => client.add(typed, bad)),
    flow.handle((_, { steps, client }) => steps.run("add", () => client.add(typed, bad))),
    flow.handle((_, { steps }) => steps.run("step", v.number(), () => bad)),
    flow.handle((_, { steps }) => steps.gather("child", [typed.prepare(bad)])),
    flow.handle((_, { steps }) => steps.receive("signal", v.number())),
  ]) {
    await (await yard.client.add(flow, SECRET, { maxAttempts: 1 })).signal("signal", SECRET);
    const [{ error }] = await yard.drain([handler], { allowDead: true });
    expect(error?.message).toContain("it is invalid");
    expect(JSON.stringify(error)).not.toContain(SECRET);
  }
});

test("a wrong setup is refused, and no key is printed", () => {
  const key = NEW.slice(3, 30);
  for (const mistake of [
    ...[encryption(NEW), [encryption(NEW)], valueCodecs, NEW, false].map((values) => () => new Client({ values })),
    ...[undefined, "", key, `k:${key}`, `${NEW},${NEW}`, { file: NEW }].map((keys) => () => encryption(keys)),
    () => encryption(OLD, NEW),
    () => valueCodecs(),
    () => valueCodecs(memory(), encryption(NEW)),
    () => valueCodecs(encryption(OLD), encryption(NEW)),
    () => offload({} as never),
  ]) {
    expect(mistake).toThrow(InvalidInput);
    expect(mistake).not.toThrow(key);
  }
  expect(inspect(encryption(`\uFEFF# a, b\r\n ${NEW} # new\n\n${OLD},`), { showHidden: true })).not.toContain(key);
});

test("the mistakes of a store are named, also across module formats", async ({ client }) => {
  const cjs = createRequire(import.meta.url)("@switchyard/sdk/values");
  const using = (options: object) =>
    new Client({ values: cjs.valueCodecs(cjs.offload({ put() {}, get() {}, above: 0, ...options })) });
  await expect(using({ maxBytes: 1 }).add(echo)).rejects.toThrow("docs/guides/values.md");
  await expect(using({ put: () => gate(), timeout: 1 }).add(echo)).rejects.toThrow(ValueUnavailable);
  expect(await all(client.queues.list())).toEqual([]);
  const problem = async (options: object) => (await (await using(options).add(echo)).info()).valueError?.message;
  expect(await problem({})).toContain("get has returned nothing");
  expect(await problem({ get: () => "text" })).toContain("not String");
});

const NAME = "0".repeat(64);

test("a call to a store that stalls is aborted", async () => {
  const signals: (AbortSignal | undefined)[] = [];
  const stall = (signal?: AbortSignal) => (signals.push(signal), gate<never>());
  const codec = offload({ put: (_, __, s) => stall(s), get: (_, s) => stall(s), above: 0, timeout: 1 });
  await expect(codec.encode(Buffer.from("x"))).rejects.toThrow("has not answered");
  await expect(codec.decode(Buffer.from(NAME))).rejects.toThrow("has not answered");
  expect(signals.map((signal) => signal?.aborted)).toEqual([true, true]);
});

test("a function that passes on all its arguments gets no signal", async () => {
  let given: unknown[] = [];
  await offload({ put: (...all) => (given = all), get: () => null, above: 0 }).encode(Buffer.from("x"));
  expect(given).toHaveLength(2);
});

test("the fields of an instance are limits, unless they cannot be", async () => {
  class Bucket {
    region = "eu";
    above = 1;
    maxBytes = 3;
    timeout = { connect: 5 } as never;
    put() {}
    get = () => null;
  }
  const texts = warnings();
  expect(await offload(new Bucket()).encode(Buffer.from("xx"))).toHaveLength(64);
  expect(() => offload(new Bucket()).encode(Buffer.from("xxxx"))).toThrow("maxBytes of offload is 3");
  expect(offload(new Bucket(), { above: 2 }).encode(Buffer.from("xx"))).toBeUndefined();
  expect(texts[0]).toContain("timeout");
});

test.for([
  [{ name: "NoSuchKey" }, true],
  [{ code: "ENOENT", path: `values/${NAME}` }, true],
  [{ name: "NoSuchBucket" }, false],
  [{ code: "ENOENT", path: "credentials" }, false],
] as const)("only an error about the value says that it is gone: %o", async ([fields, gone]) => {
  const codec = offload({ put() {}, get: () => Promise.reject(Object.assign(new Error(), fields)) });
  const message = await Promise.resolve(codec.decode(Buffer.from(NAME))).catch((error) => error.message);
  expect(message.includes("no longer has")).toBe(gone);
});
