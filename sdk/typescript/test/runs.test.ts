// The options and operations that concern a task with steps as a whole.
import { defineTask, NotRetryable } from "@switchyard/sdk";
import { expect, vi } from "vitest";
import { all, test } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 1 });
const other = defineTask({ kind: "other" });
const waiting = flow.handle(async (_, { steps }) => {
  await steps.run("charge", () => 1);
  await steps.receive("approval");
});

test("children can inherit the priority and the fairness key", async ({ yard, client }) => {
  await client.add(flow, {}, { priority: 1, fairnessKey: "ann", childrenInherit: true });
  await yard.drain([flow.handle((_, { steps }) => steps.gather("all", [other.prepare()]))]);
  const [child] = await all(client.queues.tasks("default", { kinds: ["other"] }));
  expect(child.raw).toMatchObject({ priority: 1, fairnessKey: "ann" });
});

test("onCancel adds the failure handler of a cancelled task", async ({ yard, client }) => {
  expect(() => flow.prepare({}, { onCancel: true })).toThrow("needs onFailure");
  await (await client.add(flow, {}, { onFailure: other, onCancel: true })).cancel();
  expect(await yard.drain([other.handle((_, { failed }) => failed?.cause)])).toMatchObject([{ result: "cancelled" }]);
});

test("a redrive can skip a failure that was handled", async ({ yard, client }) => {
  const [handled] = await client.addMany([flow.prepare({}, { onFailure: other }), flow.prepare()]);
  await yard.drain([flow.handle(() => Promise.reject(new NotRetryable())), other.handle(() => {})], {
    allowDead: true,
  });
  await expect.poll(async () => (await handled.info()).raw.failureHandled).toBe(true);
  expect(await client.queues.redrive("default", { skipHandled: true })).toBe(1);
  expect((await handled.info()).state).toBe("dead");
});

test("a purge can spare started runs", async ({ yard, client }) => {
  const [started] = await client.addMany([flow.prepare(), other.prepare()]);
  await yard.drain([waiting]);
  expect(await client.queues.purge("default", { keepStarted: true })).toBe(1);
  expect((await started.info()).state).toBe("held");
});

test("lists show the step, and filter by it", async ({ yard, client }) => {
  await client.addMany([flow.prepare(), other.prepare()]);
  await yard.drain([waiting]);
  expect(await all(client.queues.tasks("default", { step: "app*" }))).toMatchObject([{ step: "approval" }]);
});

test("lists can leave out children", async ({ yard, client }) => {
  const caller = await client.add(flow);
  await yard.drain([flow.handle((_, { steps }) => steps.gather("all", [other.prepare()]))]);
  await expect.poll(async () => (await all(client.queues.tasks("default"))).length).toBe(2);
  expect(await all(client.queues.tasks("default", { noChildren: true }))).toMatchObject([{ id: caller.id }]);
});

test("a rerun from a step keeps those before it", async ({ yard, client }) => {
  const action = vi.fn().mockReturnValueOnce(1).mockReturnValueOnce(2).mockReturnValue(3);
  const handlers = [flow.handle(async (_, { steps }) => [await steps.run("a", action), await steps.run("b", action)])];
  const handle = await client.add(flow, {}, { keepCompleted: "1h" });
  await yard.drain(handlers);
  await handle.rerun({ fromStep: "b" });
  expect(await yard.drain(handlers)).toMatchObject([{ result: [1, 3] }]);
});

test("a queue can limit its dead runs", async ({ client }) => {
  await client.queues.create("letters");
  await client.queues.create("default", { deadLetterQueue: "letters", limitDeadRuns: true });
  expect((await client.queues.describe("default")).raw.queue).toMatchObject({ config: { limitDeadRuns: true } });
});
