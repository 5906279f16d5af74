import { getEventListeners } from "node:events";
import { defineTask, NotRetryable, type Progress, ResultUnavailable, TaskFailed, WaitTimeout } from "@switchyard/sdk";
import { expect } from "vitest";
import { all, gate, test, work } from "./helpers.js";

const task = defineTask({ kind: "task" });
const echo = task.handle((input) => input);

test("each of many waits gets its own result, and leaves no listener", async ({ client }) => {
  const inputs = Array.from({ length: 1200 }, (_, i) => i);
  const handles = await Promise.all(inputs.map((i) => client.add(task, i)));
  const { signal } = new AbortController();
  const results = Promise.all(handles.map((handle, i) => handle.result(i ? {} : { signal })));
  work(client, { handlers: [echo], concurrency: 100 });
  expect(await results).toEqual(inputs);
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test("a failure has the type, details and stack of the handler's error", async ({ yard, client }) => {
  const handle = await client.add(task, { card: "4242" });
  const declined = new NotRetryable("no funds", { type: "Declined", details: { code: 51 } });
  await yard.drain([task.handle(() => Promise.reject(declined))], { allowDead: true });
  const error = (await handle.result().catch((error) => error)) as TaskFailed;
  expect(error).toBeInstanceOf(TaskFailed);
  expect(error).toMatchObject({ state: "dead", type: "Declined", details: { code: 51 } });
  expect(error.message).toBe(`task ${handle.id} is dead: Declined: no funds`);
  expect(error.stack).toContain("In the worker: NotRetryable: no funds");
  expect(JSON.stringify(error)).not.toContain("card");
});

test("a timeout ends the wait and says why, but finds a result that is there", async ({ yard, client }) => {
  const handle = await client.add(task, 7, { delay: "1h" });
  await expect(handle.result({ timeout: 10 })).rejects.toThrow(WaitTimeout);
  await expect(all(handle.progress({ timeout: 10 }))).rejects.toThrow("is still delayed; in a test, call drain()");
  await yard.drain([echo]);
  expect(await handle.result({ timeout: 0 })).toBe(7);
});

test("a signal ends its own wait with its reason, and no other", async ({ yard, client }) => {
  const handle = await client.add(task, 7);
  const reason = new Error("enough");
  await expect(handle.result({ signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
  const controller = new AbortController();
  const [given, kept] = [handle.result({ signal: controller.signal, timeout: "30d" }), handle.result()];
  await handle.info();
  controller.abort(reason);
  await expect(given).rejects.toBe(reason);
  await yard.drain([echo]);
  expect(await kept).toBe(7);
});

test("progress is yielded until the task ends", async ({ client }) => {
  const seen = [gate(), gate()];
  const handler = task.handle(async (_, { progress }) => {
    progress(0.5, "half");
    await seen[0];
    progress(undefined, "nearly");
    await seen[1];
  });
  work(client, { handlers: [handler] });
  const handle = await client.add(task);
  const reports: Progress[] = [];
  for await (const report of handle.progress()) seen[reports.push(report) - 1]?.open();
  expect(reports).toEqual([{ fraction: 0.5, text: "half" }, { text: "nearly" }]);
  expect((await handle.info()).state).toBe("completed");
});

test("cancel ends the waits, and says whether the task is cancelled", async ({ yard, client }) => {
  const [waiting, done] = await client.addMany([task.prepare(1, { key: "k" }), task.prepare(2)]);
  const waits = Promise.all([waiting.result().catch((error) => error), all(waiting.progress())]);
  expect([await waiting.cancel(), await waiting.cancel()]).toEqual([true, true]);
  expect(await waits).toMatchObject([{ name: "TaskFailed", state: "cancelled" }, []]);
  expect(await yard.drain([echo])).toHaveLength(1);
  expect(await done.cancel()).toBe(false);
});

test("a task that nobody starts in time expires", async ({ yard, client }) => {
  const handle = await client.add(task, 1, { timeToLive: "1m" });
  await yard.advance("2m");
  await expect(handle.result()).rejects.toMatchObject({ name: "TaskFailed", state: "expired" });
});

test("a result expires", async ({ yard, client }) => {
  const handle = await client.add(task, 1, { keepResult: "1m", keepCompleted: "1m" });
  await yard.drain([echo]);
  await yard.advance("2m");
  await expect(handle.result()).rejects.toThrow(ResultUnavailable);
});

test("handleOf finds a task by its ID, and an unknown one is an error", async ({ yard, client }) => {
  const { id } = await client.add(task, 7, { queue: "other", key: "k" });
  await yard.drain([echo]);
  expect(await client.handleOf(task, id, { queue: "other", key: "k" }).result()).toBe(7);
  const unknown = client.handleOf({ queue: "other" }, crypto.randomUUID());
  for (const call of [
    () => unknown.result(),
    () => unknown.info(),
    () => unknown.cancel(),
    () => all(unknown.progress()),
  ]) {
    await expect(call()).rejects.toMatchObject({ reason: "TASK_NOT_FOUND" });
  }
  expect(() => client.handleOf(task, "../x")).toThrow("expected a UUID");
});

test("a task can be explained, moved forward and run again", async ({ yard, client }) => {
  const handle = await client.add(task, 7, { delay: "1h", key: "k", keepCompleted: "1h" });
  expect(JSON.stringify(await handle.explain())).toMatch(/delayed/i);
  await handle.reschedule();
  expect(await yard.drain([echo], { skipDelays: false })).toHaveLength(1);
  const copy = await handle.rerun();
  expect(await yard.drain([echo])).toMatchObject([{ job: { id: copy.id } }]);
  expect([copy.id === handle.id, await copy.result()]).toEqual([false, 7]);
});

test("a task is found by its unique value, within its key and kind", async ({ yard, client }) => {
  const unique = "order 17&x=é";
  await client.add(task, "paid", { unique, key: "ann", keepCompleted: "1d" });
  await client.add(task, "other", { unique, key: "bob", keepCompleted: "1d" });
  await expect(client.find(task, unique)).rejects.toThrow("if it has a key");
  await expect(client.find(defineTask({ kind: "ship" }), unique, { key: "ann" })).rejects.toThrow("TASK_NOT_FOUND");
  await expect(client.find(task, "")).rejects.toThrow("needs a task and a unique value");
  expect(await (await client.find(task, unique, { key: "bob" })).cancel()).toBe(true);
  await yard.drain([echo]);
  expect(await (await client.find(task, unique, { key: "ann" })).result()).toBe("paid");
  const cancelled = await client.find({ queue: "default" }, unique, { key: "bob" });
  expect(await cancelled.info()).toMatchObject({ state: "cancelled", input: "other" });
});
