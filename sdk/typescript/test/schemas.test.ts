import { Client, defineTask, InvalidInput, ResultUnavailable, type Schema } from "@switchyard/sdk";
import { type } from "arktype";
import * as v from "valibot";
import { describe, expect } from "vitest";
import { z } from "zod";
import { test } from "./helpers.js";

type Order = { items: { cents: number }[] };
const double = (n: number) => n * 2;
const libraries: Record<string, Schema<Order>> = {
  zod: z.object({ items: z.array(z.object({ cents: z.number().transform(double) })) }),
  valibot: v.object({ items: v.array(v.object({ cents: v.pipe(v.number(), v.transform(double)) })) }),
  ArkType: type({ items: type({ cents: type("number").pipe(double) }).array() }),
  "async zod": z.object({ items: z.array(z.object({ cents: z.number().transform(async (n) => n * 2) })) }),
  "async valibot": v.objectAsync({
    items: v.arrayAsync(
      v.objectAsync({
        cents: v.pipeAsync(
          v.number(),
          v.transformAsync(async (n) => n * 2),
        ),
      }),
    ),
  }),
};
const loose = defineTask({ kind: "order" });
const bad = { items: [{ cents: 1 }, { cents: "two" }] } as never;

/** Returns a client that fails the test if it sends anything. */
const offline = () => new Client({ fetch: () => expect.unreachable("a request was sent"), requestTimeout: 1 });

describe.for(Object.entries(libraries))("%s", ([, schema]) => {
  const order = defineTask({ kind: "order", input: schema, output: schema });

  test("a transform runs once for the input and once for the result", async ({ yard, client }) => {
    const input = { items: [{ cents: 1 }] };
    const handle = await client.add(order, input);
    expect((await handle.info()).input).toEqual({ items: [{ cents: 1 }] });
    expect(await yard.drain([order.handle((seen) => seen)])).toMatchObject([{ result: { items: [{ cents: 2 }] } }]);
    expect(await handle.result()).toEqual({ items: [{ cents: 4 }] });
    expect(input).toEqual({ items: [{ cents: 1 }] });

    await client.add(loose, { items: null });
    expect(await yard.drain([order.handle((seen) => seen)]), "Go's empty list").toMatchObject([
      { result: { items: [] } },
    ]);
  });

  test("bad input rejects at add, naming the field", async () => {
    const error = await offline()
      .add(order, bad)
      .catch((error) => error);
    expect(error).toBeInstanceOf(InvalidInput);
    expect(error.message).toContain("the input of order: items[1].cents: ");
    expect(error.issues).toEqual([{ path: "items[1].cents", message: expect.any(String) }]);
  });

  test("a bad stored payload or result makes the task dead at once, naming the field", async ({ yard, client }) => {
    const handles = await client.addMany([loose.prepare(bad), loose.prepare({ items: [] })]);
    expect(await yard.drain([order.handle(() => bad)], { allowDead: true })).toHaveLength(2);
    for (const [i, type] of ["InvalidPayload", "InvalidResult"].entries()) {
      const message = expect.stringContaining("items[1].cents");
      await expect(handles[i]?.result()).rejects.toMatchObject({ name: "TaskFailed", state: "dead", type, message });
    }
  });
});

test("a result that does not fit the caller's schema is unavailable", async ({ yard, client }) => {
  const { id } = await client.add(loose);
  await yard.drain([loose.handle(() => bad)]);
  const result = client.handleOf(defineTask({ kind: "order", output: libraries.zod }), id).result();
  await expect(result).rejects.toThrow(ResultUnavailable);
  await expect(result).rejects.toThrow("items[1].cents");
});

test("every JSON value comes back as it was", async ({ yard, client }) => {
  const values = [null, 0, false, "", [], {}, "null", "é😀\u0000<\u2028", 0.1, -1e300, 2 ** 53 - 1, [null, { a: [] }]];
  values.push(JSON.parse('{"__proto__":{"admin":true}}'));
  const handles = await client.addMany(values.map((value) => loose.prepare(value)));
  await yard.drain([loose.handle((input) => input)]);
  expect(JSON.stringify(await Promise.all(handles.map((handle) => handle.result())))).toBe(JSON.stringify(values));
});

test("a task may have no input and no result", async ({ yard, client }) => {
  const bare = defineTask({ kind: "bare", input: z.void(), output: z.void() });
  const page = defineTask({ kind: "page", input: z.object({ size: z.number().default(20) }) });
  const handles = await client.addMany([bare.prepare(), page.prepare(), loose.prepare()]);
  await yard.drain([bare.handle((input) => input), page.handle((input) => input), loose.handle(() => {})]);
  expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual([undefined, { size: 20 }, null]);
});

test("a Date travels as a string, which the schema can turn back", async ({ yard, client }) => {
  const task = defineTask({ kind: "at", input: z.coerce.date(), output: z.coerce.date() });
  const handle = await client.add(task, new Date(5));
  await yard.drain([task.handle((at) => new Date(at.getTime() + 1))]);
  expect(await handle.result()).toEqual(new Date(6));
});

test.for<[string, Schema, unknown, string]>([
  ["a Date where the schema takes a number", z.object({ at: z.number() }), { at: new Date() }, "at: "],
  ["a URL that is none", z.string().transform((text) => new URL(text)), "x", "Invalid URL"],
  ["a transform that throws", z.string().transform(BigInt), "x", "Cannot convert x to a BigInt"],
  ["an empty object for an optional schema", z.object({ id: z.string() }).optional(), {}, "id: "],
  ["null for an optional schema", z.string().optional(), null, "expected string"],
  ["a missing input", z.object({ id: z.string() }), undefined, "id: "],
  ["many bad fields", z.array(z.string()), Array(8).fill(0), "and 3 more"],
])("%s is refused", async ([, input, value, message]) => {
  await expect(offline().add(defineTask({ kind: "task", input }), value)).rejects.toThrow(message);
});

const circle: Record<string, unknown> = {};
circle.self = circle;

test.for<[string, unknown]>([
  ["a[0]: JSON has no NaN", NaN],
  ["a[0]: JSON has no Infinity", Infinity],
  ["a[0]: JSON has no bigint", 1n],
  ["a[0]: JSON has no undefined", undefined],
  ["a[0]: JSON has no function", () => {}],
  ["a[0]: JSON has no symbol", Symbol()],
  ["a[0]: JSON has no Map", new Map([[1, 2]])],
  ["a[0]: JSON has no Set", new Set([1])],
  ["a[0]: JSON has no Error", new Error()],
  ["a[0]: JSON has no Promise", Promise.resolve()],
  ["a[0]: JSON has no bytes", Buffer.from("x")],
  ["a[0]: the Date is invalid", new Date(NaN)],
  ["a[0]: the text has half of a surrogate pair", "😀".slice(0, 1)],
  ["a[0]: a key has half of a surrogate pair", { ["😀".slice(0, 1)]: 1 }],
  ["a[0].self: it contains itself", circle],
  ["it is nested too deeply", JSON.parse("[".repeat(300) + "]".repeat(300))],
])("what JSON would lose is refused: %s", async ([message, value]) => {
  await expect(offline().add(loose, { a: [value] })).rejects.toThrow(message);
});

test("one bad task of many is named by its index, and none is sent", async () => {
  const order = defineTask({ kind: "order", input: libraries.zod! });
  const adding = offline().addMany([order.prepare({ items: [] }), order.prepare(bad)]);
  await expect(adding).rejects.toThrow("the input of order, at index 1: items[1].cents");
});

test.for([
  ["InvalidResult", new Map()],
  ["ResultTooLarge", "x".repeat(5 << 20)],
] as const)("a result that cannot be stored makes the task dead with %s", async ([type, result], { yard, client }) => {
  await client.add(loose);
  const attempts = await yard.drain([loose.handle(() => result)], { allowDead: true });
  expect(attempts).toMatchObject([{ verdict: "dead", error: { type } }]);
});

test("an async refinement that throws runs once, and only rejects the add", async ({ client }) => {
  let runs = 0;
  const input = z.string().refine(() => Promise.reject(new Error(`run ${++runs} has failed`)));
  await expect(client.add(defineTask({ kind: "refined", input }), "a")).rejects.toThrow("run 1 has failed");
  expect(runs).toBe(1);
});

test("a check that cannot run fails an add with its own error, and a task only for one attempt", async ({ yard }) => {
  const down = new Error("down");
  const failures = [down, undefined, down];
  const available = async () => {
    const failure = failures.shift();
    if (failure) throw failure;
    return true;
  };
  const task = defineTask({ kind: "task", input: v.pipeAsync(v.any(), v.checkAsync(available)) });
  await expect(yard.client.add(task, 1)).rejects.toBe(down);
  await yard.client.add(task, 1);
  expect(await yard.drain([task.handle(() => {})])).toMatchObject([{ thrown: down }, { verdict: "completed" }]);
});
