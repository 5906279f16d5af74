// A deploy that drops a stored field is noticed.
import { defineTask, type DroppedFields, type Schema } from "@switchyard/sdk";
import type { HandlerSteps } from "@switchyard/sdk/steps";
import { startTestServer } from "@switchyard/sdk/testing";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { type } from "arktype";
import * as v from "valibot";
import { describe, expect } from "vitest";
import { z } from "zod";
import { test, warnings } from "./helpers.js";

const before = z.object({ consent: z.object({ allowTraining: z.boolean().default(true) }) });
const after = z.object({ consent: z.object({ trainingAllowed: z.boolean().default(true) }) });
const refusal = { consent: { allowTraining: false } };
const DROPPED = "has the field consent.allowTraining, which this worker does not know";
const values = valueCodecs(encryption(`k:${btoa("k".repeat(32))}`));
const loose = defineTask({ kind: "chat", maxAttempts: 5 });
const lookUp = (output?: Schema) => defineTask({ kind: "look-up", output });
const still = { skipDelays: false };

type Read = (steps: HandlerSteps, schema: Schema, input: unknown) => unknown;
const places: Record<string, Read> = {
  input: (_, __, input) => input,
  step: (steps, schema) => steps.run("read", schema, () => refusal),
  child: async (steps, schema) => (await steps.gather("read", [lookUp(schema).prepare()]))[0],
  signal: (steps, schema) => steps.receive("consent", schema),
  message: async (steps, schema) => (await steps.nextMessage("read", "consent", schema))?.value,
};

describe.for(Object.entries(places))("in a sleeping run's %s", ([place, read]) => {
  function deploy(schema: Schema, droppedFields?: DroppedFields) {
    const chat = defineTask({ kind: "chat", input: place === "input" ? schema : undefined, droppedFields });
    const handler = chat.handle(async (input, { steps }) => {
      const consent = await read(steps, schema, input);
      await steps.receive("go");
      return consent;
    });
    return [handler, lookUp().handle(() => refusal)];
  }

  async function asleep(options = {}) {
    const yard = await startTestServer(options);
    const handle = await yard.client.add(loose, refusal);
    if (place === "signal") await handle.signal("consent", refusal);
    if (place === "message") await handle.send("consent", refusal);
    await yard.drain(deploy(before));
    await handle.signal("go");
    return Object.assign(yard, { handle });
  }

  test("a renamed field gives a warning in the log and on the task, also with encryption", async () => {
    const said = warnings();
    await using yard = await asleep({ values, strict: place !== "input" });
    await yard.drain(deploy(after));
    expect(await yard.handle.result()).toEqual({ consent: { trainingAllowed: true } });
    expect(said).toEqual([expect.stringContaining(DROPPED)]);
    expect((await yard.handle.info()).raw.run?.workerWarnings).toEqual([expect.stringContaining(DROPPED)]);
  });

  test('"fail" fails the attempt, and a rollback mends it', async () => {
    await using yard = await asleep({ droppedFields: "fail" });
    const error = { type: place === "input" ? "UnknownField" : "InvalidStep", message: expect.stringMatching(DROPPED) };
    expect(await yard.drain(deploy(after), still)).toMatchObject([{ verdict: "failed", error }]);
    await yard.drain(deploy(before));
    expect(await yard.handle.result()).toEqual(refusal);
  });

  test('the task\'s own "ignore" goes before the client and strict mode', async () => {
    const said = warnings();
    await using yard = await asleep({ droppedFields: "fail", strict: true });
    expect(await yard.drain(deploy(after, "ignore"))).toMatchObject([{ verdict: "completed" }]);
    expect(said).toEqual([]);
  });
});

class Hidden {
  readonly #value: unknown;
  constructor(value: unknown) {
    this.#value = value;
  }
  get value() {
    return this.#value;
  }
}

const item = z.object({ id: z.number() });
const vItem = v.object({ id: v.number() });
const extra = { id: 1, old: 2 };
const hide = (value: unknown) => new Hidden(value);
const endless = (): object => Object.defineProperty({}, "next", { enumerable: true, get: endless });
const named = { kind: "b", name: "x" };

const cases: [string, Schema, unknown, string?][] = [
  ["a list", z.array(item), [{ id: 1 }, extra], "*.old"],
  ["a map", z.object({ by: z.record(z.string(), item) }), { by: { alice: extra } }, "by.*.old"],
  ["a map of valibot", v.object({ by: v.record(v.string(), vItem) }), { by: { alice: extra } }, "by.*.old"],
  ["a name that is no identifier", item, { id: 1, "alice@example.com": 2 }, "*"],
  ["an empty object", z.object({}), { old: 1 }, "old"],
  ["ArkType's delete", type({ a: { id: "number", "+": "delete" } }), { a: extra }, "a.old"],
  ["a transform to a class", z.object({ a: item }).transform(hide), { a: extra }, "a.old"],
  ["a transform that moves it", z.object({ a: item }).transform(({ a }) => ({ b: a })), { a: extra }, "a.old"],
  ["a transform of only defaults", z.object({ on: z.boolean().default(true) }).transform(hide), { old: 1 }, "old"],
  [
    "an async transform",
    v.pipeAsync(
      vItem,
      v.transformAsync(async ({ id }) => id),
    ),
    extra,
    "old",
  ],
  ["a preprocessor that copies", z.preprocess((value) => ({ ...(value as object) }), item), extra, "*"],
  ["a value with a Date", z.object({ at: z.date() }), { at: new Date().toISOString(), old: 1 }, "old"],
  [
    "a union whose other member knows it",
    z.object({
      a: z.union([z.object({ kind: z.literal("a"), name: z.string() }), z.object({ kind: z.literal("b") })]).optional(),
    }),
    { a: named },
    "a.name",
  ],
  [
    "a union of valibot",
    v.array(v.union([v.object({ name: v.string(), kind: v.literal("a") }), v.object({ kind: v.literal("b") })])),
    [named],
    "*.name",
  ],
  ["kept extras", z.looseObject({ id: z.number() }), extra],
  ["kept extras of ArkType", type({ id: type("number").pipe(String) }), extra],
  ["kept extras behind a transform", z.looseObject({ id: z.number() }).transform(hide), extra],
  ["a part that is kept out of sight", z.object({ any: z.unknown() }).transform(hide), { any: extra }],
  ["an alias", item.extend({ old: z.number() }).transform(({ id, old }) => ({ id, fresh: old })), extra],
  [
    "an alias by a preprocessor",
    z.preprocess(({ old, ...rest }: { old: number }) => ({ ...rest, id: old }), item),
    { old: 2 },
  ],
  ["a field that is given up on purpose", item.extend({ old: z.unknown() }).transform(({ id }) => ({ id })), extra],
  [
    "an alias in a union",
    z.union([item, z.object({ old: z.number() }).transform(({ old }) => ({ id: old }))]),
    { old: 2 },
  ],
  ["a computed field", item.transform((value) => ({ ...value, twice: 2 * value.id })), { id: 1 }],
  [
    "a map that becomes a Map",
    z.record(z.string(), item).transform((by) => new Map(Object.entries(by))),
    { a: { id: 1 } },
  ],
  ["an output without an end", item.transform(endless), { id: 1 }],
  ["a filtered list", z.array(item).transform((items) => items.slice(1)), [{ id: 1 }, { id: 2 }]],
];

test("dropped fields are named at any depth, and nothing else is", async () => {
  await using yard = await startTestServer({ droppedFields: "fail" });
  await yard.client.addMany(cases.map(([kind, , value]) => defineTask({ kind, maxAttempts: 1 }).prepare(value)));
  const handlers = cases.map(([kind, input]) => defineTask({ kind, input }).handle(() => {}));
  const attempts = await yard.drain(handlers, { allowDead: true });
  const found = attempts.map(({ job, error }) => [job.kind, error?.message.replace(/.* the field (\S+), .*/, "$1")]);
  expect(Object.fromEntries(found)).toEqual(Object.fromEntries(cases.map(([kind, , , name]) => [kind, name])));
});

test("tasks without a journal share one line in the log, and their schema runs once more", async ({ yard, client }) => {
  const said = warnings();
  let runs = 0;
  const handles = await client.addMany(Array.from({ length: 5 }, () => loose.prepare(extra)));
  await yard.drain([defineTask({ kind: "chat", input: item.refine(() => ++runs) }).handle(() => {})]);
  expect(said).toEqual([expect.stringContaining("the input of chat has the field old")]);
  expect(runs).toBe(6);
  expect((await handles[0].info()).raw.run?.workerWarnings ?? []).toEqual([]);
});

test("strict mode refuses no input that only a second run of its schema exposes", async () => {
  const said = warnings();
  await using yard = await startTestServer({ strict: true });
  await yard.client.add(loose, extra);
  const chat = defineTask({ kind: "chat", input: item.transform(hide) });
  expect(await yard.drain([chat.handle(() => {})])).toMatchObject([{ verdict: "completed" }]);
  expect(said).toEqual([expect.stringContaining("the field old")]);
});

test.for(["warn", "fail"] as const)("with %s, a schema may narrow what its own step returns", async (droppedFields) => {
  const said = warnings();
  await using yard = await startTestServer({ droppedFields });
  const handle = await yard.client.add(loose);
  const handler = loose.handle(async (_, { steps }) => [
    await steps.run("plain", item, () => extra),
    await steps.run(
      "transformed",
      item.transform(({ id }) => id),
      () => extra,
    ),
  ]);
  await yard.drain([handler], { restartAfterSteps: true });
  expect(await handle.result()).toEqual([{ id: 1 }, 1]);
  expect(said.filter((text) => text.includes("does not know"))).toEqual([]);
});

test("with encryption, an error names a missing field but no key of a map", async () => {
  await using yard = await startTestServer({ values });
  await yard.client.add(loose, { by: { alice: {} } });
  const chat = defineTask({ kind: "chat", input: z.object({ by: z.record(z.string(), item) }) });
  const [{ error }] = await yard.drain([chat.handle(() => {})], { allowDead: true });
  expect(error?.message).toContain("the field by.*.id");
  expect(JSON.stringify(error)).not.toContain("alice");
});

test("the option takes only its three words", () => {
  expect(() => defineTask({ kind: "chat", droppedFields: true as never })).toThrow("one of warn, fail, ignore");
});
