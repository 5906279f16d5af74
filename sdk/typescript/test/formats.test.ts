// A program may load both the ES and the CommonJS modules, such as through a dependency.
import { createRequire } from "node:module";
import * as esm from "@switchyard/sdk";
import { expect } from "vitest";
import { test, work } from "./helpers.js";

const cjs: typeof esm = createRequire(import.meta.url)("@switchyard/sdk");
const errors = Object.entries(esm).filter(([, value]) => value.prototype instanceof Error);

test.for(errors)("%s is recognised in the other format", ([name, type]) => {
  const other = cjs[name as keyof typeof esm];
  expect(other).not.toBe(type);
  expect(Object.create(other.prototype) instanceof type).toBe(true);
  expect([new Error(), null, name].some((value) => (value as object) instanceof type)).toBe(false);
});

test("a subclass is recognised as its base, but not the reverse", () => {
  class Declined extends esm.NotRetryable {}
  expect(new Declined() instanceof cjs.NotRetryable).toBe(true);
  expect(new cjs.NotRetryable() instanceof Declined).toBe(false);
  expect(new cjs.Unavailable("", "") instanceof esm.ServerError).toBe(true);
  expect(new cjs.ServerError("", "") instanceof esm.Unavailable).toBe(false);
});

test("clients, definitions and verdicts of both formats work together", async ({ yard }) => {
  const [task, sum] = [cjs.defineTask({ kind: "task" }), esm.defineTask({ kind: "sum" })];
  const handlers = [
    task.handle((input) => input || Promise.reject(new cjs.NotRetryable("no"))),
    sum.handle((_, job) => job.parentResults(task)),
  ];
  work(new cjs.Client(), { handlers });
  expect(await (await new cjs.Client().addBatch([task.prepare(7)], sum.prepare())).result()).toEqual([7]);
  const dead = await new esm.Client().add(task, 0);
  await expect(dead.result()).rejects.toMatchObject({ info: { attempt: 1 } });
  await expect(dead.result()).rejects.toBeInstanceOf(cjs.TaskFailed);
  expect(yard.added()).toHaveLength(3);
});
