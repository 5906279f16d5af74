import { Client, defineTask } from "@switchyard/sdk";
import { type } from "arktype";
import * as v from "valibot";
import { expect, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { all, gate, test, work } from "./helpers.js";

class Moment extends Date {}
class List<T> extends Array<T> {}
const TEXTS = ["", "é😀", "\0\n\u2028", '"\\<&', "null", "2027-10-31T00:30:00.000Z"];
const NUMBERS = [0, -1, 0.1, 1e21, 5e-324, Number.MAX_SAFE_INTEGER, -Number.MAX_VALUE];

/** Returns a schema, a value to send, and the value that has to arrive. */
function sample(below: (n: number) => number, depth: number): [z.ZodType, unknown, unknown] {
  const [text, number, time] = [
    TEXTS[below(TEXTS.length)],
    NUMBERS[below(NUMBERS.length)],
    (below(2e9) - 1e9) * 400_009,
  ];
  if (!depth || !below(4)) {
    const leaves: ReturnType<typeof sample>[] = [
      [z.string(), text, text],
      [z.string(), new String(text), text],
      [z.number(), number, number],
      [z.boolean(), !number, !number],
      [z.date().nullable(), null, null],
      [z.date(), new Moment(time), new Date(time)],
      [z.union([z.number(), z.date()]), new Date(time), new Date(time)],
    ];
    return leaves[below(leaves.length)];
  }
  const [a, b] = [sample(below, depth - 1), sample(below, depth - 1)];
  const branches: ReturnType<typeof sample>[] = [
    [z.array(a[0]), List.of(a[1], a[1]), [a[2], a[2]]],
    [z.tuple([a[0], b[0]]), [a[1], b[1]], [a[2], b[2]]],
    [z.object({ a: a[0], b: b[0], c: a[0].optional() }), { a: a[1], b: b[1] }, { a: a[2], b: b[2] }],
    [z.record(z.string(), a[0]), { [text]: a[1] }, { [text]: a[2] }],
  ];
  return branches[below(branches.length)];
}

test.for([1, 2])("random inputs and results arrive as they were sent, with seed %i", async (seed, { yard }) => {
  const client = new Client({ address: yard.address, strict: true });
  const below = (n: number) => (seed = (seed * 48271) % 2147483647) % n;
  const cases = Array.from({ length: 100 }, (_, i) => {
    const [schema, sent, wanted] = sample(below, 3);
    return { task: defineTask({ kind: `k${i}`, input: schema, output: schema, maxAttempts: 1 }), sent, wanted };
  });
  const inputs: unknown[] = [];
  work(client, { handlers: cases.map(({ task, sent }, i) => task.handle((input) => ((inputs[i] = input), sent))) });
  const results = await Promise.all(cases.map(async ({ task, sent }) => (await client.add(task, sent)).result()));
  expect(results).toStrictEqual(cases.map(({ wanted }) => wanted));
  expect(inputs).toStrictEqual(results);
});

test("a Date survives with valibot and ArkType", async ({ yard, client }) => {
  const task = defineTask({ kind: "task", input: v.object({ at: v.date() }), output: type({ at: "Date" }) });
  const handle = await client.add(task, { at: new Date(7) });
  await yard.drain([task.handle((input) => input)]);
  expect(await handle.result()).toEqual({ at: new Date(7) });
});

test("strict mode stores no stripped field and flattens no Date; otherwise both warn", async ({ client }) => {
  const warned = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => warned.mockRestore());
  const strict = new Client({ strict: true });
  const renaming = defineTask({
    kind: "user",
    input: z.object({ name: z.string() }).transform(({ name }) => ({ who: name })),
  });
  const user = { name: "Ann", hash: "secret" };
  expect((await (await strict.add(renaming, user)).info()).input).toEqual({ name: "Ann" });
  expect((await (await client.add(renaming, user)).info()).input).toEqual(user);
  for (const input of [
    z.record(z.string(), z.any()).transform((all) => ({ all: new Map(Object.entries(all)) })),
    z.any().transform((all) => ({ all })),
  ]) {
    expect((await (await strict.add(defineTask({ kind: "whole", input }), user)).info()).input).toEqual(user);
  }
  const loose = defineTask({ kind: "loose" });
  await expect(strict.add(loose, { at: [new Date()] })).rejects.toThrow("at[]: a Date arrives as a string");
  await client.add(loose, { at: new Date() });
  expect(warned.mock.calls.join()).toMatch(/hash is stored.*a Date arrives/);
});

test("a strict worker leaves a field that it does not know to a later attempt", async ({ client }) => {
  const old = defineTask({ kind: "refund", input: z.object({ order: z.number() }) });
  const failed = gate<unknown>();
  work(new Client({ strict: true }), { handlers: [old.handle(() => {})], onFailed: failed.open });
  await client.add(defineTask({ kind: "refund" }), { order: 7, cents: 500 });
  expect(await failed).toMatchObject({
    dead: false,
    error: { type: "UnknownField", message: expect.stringContaining("cents") },
  });
});

test("a search has the results of completed tasks", async ({ yard, client }) => {
  const task = defineTask({ kind: "task", keepCompleted: "1h" });
  await client.add(task);
  await yard.drain([task.handle(() => 7)]);
  expect(await all(client.queues.tasks("default", { states: ["completed"] }))).toMatchObject([{ result: 7 }]);
});
