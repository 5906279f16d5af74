import { defineTask, NotRetryable, type QueueSettings, type TaskFilter } from "@switchyard/sdk";
import { expect, vi } from "vitest";
import { all, test, warnings } from "./helpers.js";

const task = defineTask({ queue: "q", kind: "task" });
const echo = task.handle((input) => input);

test("each setting reaches the server, and null resets it", async ({ client }) => {
  await client.queues.create("graves");
  const cases: [QueueSettings, object?][] = [
    [
      { leaseTime: "1m", timeout: "2m", timeToLive: "1h" },
      { leaseTime: "60s", timeout: "120s", timeToLive: "3600s" },
    ],
    [
      { keepResult: "1h", keepCompleted: "2h" },
      { keepResult: "3600s", keepCompleted: "7200s" },
    ],
    [
      { retry: { initial: "2s" }, maxAttempts: 3 },
      { retry: { initialBackoff: "2s" }, maxAttempts: 3 },
    ],
    [{ rateLimit: 2.5, keyRateLimit: 1, partitions: 2 }],
    [{ concurrency: 4, keyConcurrency: 2, keyOverrides: [{ key: "k", concurrency: 1 }] }],
    [{ fairnessKeys: [{ key: "k", weight: 2, rateLimit: 3 }] }],
    [{ ordered: true, skipDead: true }],
    [{ deadLetterQueue: "graves" }],
    [
      { deadMaxAge: "1d", deadMaxCount: 5 },
      { deadMaxAge: "86400s", deadMaxCount: "5" },
    ],
    [
      { maxLength: 9, dropOldest: true },
      { maxLength: "9", dropOldest: true },
    ],
  ];
  const config = async (queue: string) =>
    ((await client.queues.describe(queue)).raw.queue as { config: object }).config;
  for (const [i, [settings, stored = settings]] of cases.entries()) {
    await client.queues.create(`q${i}`, settings);
    expect.soft(await config(`q${i}`)).toMatchObject(stored);
  }
  await client.queues.create("q0", { timeout: null, leaseTime: "2m" });
  expect(await config("q0")).toMatchObject({ leaseTime: "120s", timeToLive: "3600s" });
  expect(await config("q0")).not.toHaveProperty("timeout");
});

test("a setting without effect gets the server's warning", async ({ client }) => {
  const given = warnings();
  await client.queues.create("bursty", { rateBurst: 5 });
  await client.queues.update("bursty", { rateBurst: null, dropOldest: true });
  expect(given).toEqual([
    "switchyard: queue bursty: rate_burst has no effect without rate_limit",
    "switchyard: queue bursty: drop_oldest has no effect without max_length",
  ]);
});

test("a paused queue keeps its tasks until it is resumed", async ({ yard, client }) => {
  await client.addMany([task.prepare(), task.prepare({}, { delay: "1h" })]);
  await client.queues.pause("q");
  expect(await all(client.queues.list())).toMatchObject([
    { name: "q", paused: true, counts: { ready: 1, delayed: 1 } },
  ]);
  expect((await client.queues.explain("q")).summary).toMatch(/paused/);
  expect(await yard.drain([echo])).toEqual([]);
  await client.queues.resume("q");
  expect(await yard.drain([echo])).toHaveLength(2);
});

test("a queue with tasks is deleted only after a purge or by force", async ({ client }) => {
  await client.addMany([task.prepare(), task.prepare(), task.prepare({}, { queue: "full" })]);
  await expect(client.queues.delete("q")).rejects.toMatchObject({ reason: "QUEUE_NOT_EMPTY" });
  expect(await client.queues.purge("q")).toBe(2);
  await client.queues.delete("q");
  await client.queues.delete("full", { force: true });
  expect(await all(client.queues.list())).toEqual([]);
  await expect(client.queues.describe("q")).rejects.toMatchObject({ reason: "QUEUE_NOT_FOUND" });
});

test("tasks can be filtered", async ({ client }) => {
  await client.addMany([
    task.prepare("first", { key: "a&b", fairnessKey: "f" }),
    defineTask({ queue: "q", kind: "other" }).prepare("second", { delay: "1h" }),
  ]);
  const cases: [TaskFilter, string[]][] = [
    [{}, ["first", "second"]],
    [{ states: ["delayed", "dead"] }, ["second"]],
    [{ kinds: ["task"] }, ["first"]],
    [{ key: "a&b" }, ["first"]],
    [{ fairnessKey: "f" }, ["first"]],
    [{ payloadContains: "sec" }, ["second"]],
    [{ errorContains: "x" }, []],
    [{ addedAfter: new Date(1000) }, ["first", "second"]],
    [{ addedBefore: new Date(1000) }, []],
  ];
  for (const [filter, inputs] of cases) {
    const found = await all(client.queues.tasks("q", filter));
    expect.soft(found.map(({ input }) => input).sort(), JSON.stringify(filter)).toEqual(inputs);
  }
});

test("a search says how many payloads it could not read", async ({ client }) => {
  const sealed = ["$switchyard", { codecs: ["aes-gcm"], data: "IBMA" }];
  await client.addMany([task.prepare("ibm"), task.prepare(sealed), task.prepare(sealed)]);
  const onUnreadable = vi.fn();
  expect(await all(client.queues.tasks("q", { payloadContains: "ibm" }, { onUnreadable }))).toHaveLength(1);
  await all(client.queues.tasks("q", {}, { onUnreadable }));
  expect(onUnreadable.mock.calls).toEqual([[2]]);

  const warned = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  await all(client.queues.tasks("q", { payloadContains: "ibm" }));
  expect(warned).toHaveBeenCalledWith(
    expect.stringContaining("could not read 2 encrypted, offloaded or unrestored values"),
  );
  warned.mockRestore();
});

test("redrive runs the dead tasks that it names, or all", async ({ yard, client }) => {
  const [first] = await client.addMany([task.prepare(1), task.prepare(2), task.prepare(3)]);
  await yard.drain([task.handle(() => Promise.reject(new NotRetryable("no")))], { allowDead: true });
  expect(await client.queues.redrive("q", { ids: [] })).toBe(0);
  expect(await client.queues.redrive("q", { ids: [first.id] })).toBe(1);
  expect(await client.queues.redrive("q")).toBe(2);
  expect(await yard.drain([echo])).toHaveLength(3);
});
