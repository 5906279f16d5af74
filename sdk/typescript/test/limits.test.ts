// Limits that queues share.
import { type Client, defineTask, type HandlerJob, HoldLimit, InvalidInput } from "@switchyard/sdk";
import { Limits } from "@switchyard/sdk/limits";
import type { Attempt } from "@switchyard/sdk/testing";
import { expect, vi } from "vitest";
import { flow, test, warnings, work } from "./helpers.js";

const chat = defineTask({ kind: "chat", cost: { tokens: 2000 }, keepCompleted: "30d" });
const verdicts = (attempts: Attempt[]) => attempts.map(({ verdict, job }) => `${verdict} ${job.attempt}`);

/** By default it lets 10,000 tokens through at once, and then about 6 in a second. */
async function limit(client: Client, tokens = "600k/d") {
  await new Limits(client).put("provider", { rates: { tokens } });
  await client.queues.create("default", { limit: "provider", partitions: 1 });
}

test("a limit is put, read and deleted, and mistakes are refused", async ({ client }) => {
  const limits = new Limits(client);
  const rates = { requests: ["20/s", "1.5M/d"], tokens: "600k/10m" };
  await limits.put("provider", { rates, concurrency: 0, breaker: true });
  await client.queues.create("chat", { limit: "provider" });
  await client.queues.create("alone", { breaker: true });
  const [found] = await limits.list();
  expect(found).toMatchObject({ name: "provider", concurrency: 0, breaker: "passing", queues: ["chat"] });
  expect(found.rates.map(({ name, amount, per }) => [name, amount, per])).toEqual([
    ["requests", 20, 1000],
    ["requests", 1_500_000, 86_400_000],
    ["tokens", 600_000, 600_000],
  ]);
  await expect(limits.delete("provider")).rejects.toThrow("LIMIT_IN_USE");
  await limits.delete("provider", { force: true });
  await expect(limits.get("provider")).rejects.toThrow("LIMIT_NOT_FOUND");

  for (const wrong of [{}, { requests: "1/s" }, ...[1200, "600m/m", "1/M", []].map((a) => ({ rates: { a } }))])
    await expect(limits.put("provider", wrong as never)).rejects.toThrow(InvalidInput);
  for (const cost of [2000, { tokens: -1 }, { tokens: "2k" }, { tokens: undefined }])
    expect(() => chat.prepare(1, { cost } as never)).toThrow(InvalidInput);
  const handlers = [flow.handleBatch({ oneRequest: true, retrySingly: true }, () => {})];
  expect(() => work(client, { handlers })).toThrow("excludes retrySingly");
});

test("tasks and children have costs that handlers correct", async ({ yard, client }) => {
  await limit(client);
  const handle = await client.add(chat);
  await expect(client.add(chat, 1, { cost: { token: 1 } })).rejects.toThrow("INVALID_COST");
  const parent = await client.add(flow);
  await yard.drain([
    chat.handle((_, job) => job.correctCost({ tokens: 1200 })),
    flow.handle(async (_, { steps }) => (await steps.add("child", chat.prepare(1, { cost: { tokens: 7 } }))).id),
  ]);
  expect((await handle.info()).cost).toEqual({ tokens: 2000 });
  expect((await client.handleOf(chat, (await parent.result()) as string).info()).cost).toEqual({ tokens: 7 });
  await expect.poll(async () => (await new Limits(client).get("provider")).rates[0].used).toBe(1200 + 1200 + 1);
});

test("drain runs a task for which the limit has to save up", async ({ yard, client }) => {
  await limit(client, "2400/3s");
  await client.add(chat);
  expect(verdicts(await yard.drain([chat.handle(() => {})]))).toEqual(["completed 1"]);
});

test("a refused cost releases the task, whatever its handler does", async ({ yard, client }) => {
  await limit(client);
  warnings(); // Of the hours that it skips.
  const once = vi.fn();
  const take = (job: Pick<HandlerJob, "takeCost">) => job.takeCost({ tokens: 6000 }).then(() => "called");
  const hide = () => "refused";
  const wrap = () => Promise.reject(new Error("wrapped"));
  const handlers = [hide, wrap].flatMap((react) => [
    flow.handle((_, job) => take(job).catch(react)),
    flow.handle(async (_, job) => {
      const other = job.steps.run("other", () => void once());
      const call = job.steps.run("call", () => take(job).catch(react));
      return (await Promise.all([call, other]).catch(() => ["caught"]))[0];
    }),
  ]);
  handlers.push(flow.handleBatch({}, async ([{ job }]) => [await take(job).catch(wrap)]));
  for (const handler of handlers) {
    await client.add(chat, 1, { cost: { tokens: 9000 } });
    await yard.drain([chat.handle(() => {})], { skipDelays: false });
    const handle = await client.add(flow);
    expect(verdicts(await yard.drain([handler], { skipDelays: false }))).toEqual(["released 1"]);
    await yard.advance("1h");
    expect(verdicts(await yard.drain([handler]))).toEqual(["completed 1"]);
    expect(await handle.result()).toBe("called");
    await yard.advance("1h");
  }
  expect(once).toHaveBeenCalledTimes(2);
});

test("a handler holds the limit until it is resumed", async ({ yard, client }) => {
  await limit(client);
  await client.add(flow);
  const handler = flow.handle(() => Promise.reject(new HoldLimit("3600")));
  expect(verdicts(await yard.drain([handler], { skipDelays: false }))).toEqual(["released 1"]);
  const limits = new Limits(client);
  expect((await limits.get("provider")).heldUntil).toBeInstanceOf(Date);
  expect(await limits.resume("provider")).toBe(true);
  expect((await limits.get("provider")).heldUntil).toBeUndefined();
});

test("without a limit, costs warn once and a batch that is one request fills as usual", async ({ yard, client }) => {
  const texts = warnings();
  const handles = await client.addMany([1, 2, 3].map((n) => flow.prepare(n, { queue: "unlimited" })));
  const handler = flow.handleBatch({ size: 3, wait: "1h", oneRequest: true }, async (items) => {
    for (const { job } of items) await job.takeCost();
    return items.map(() => items.length);
  });
  await yard.drain([handler]);
  expect(texts.filter((text) => text.includes("queue unlimited"))).toHaveLength(1);
  handles.push(...(await client.addMany([1, 2, 3].map((n) => flow.prepare(n)))));
  work(client, { handlers: [handler], concurrency: 1 });
  expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual(Array(6).fill(3));
});

test("a batch that is one request stays whole and waits for no more", async ({ yard, client }) => {
  await limit(client, "1000/s");
  const handlers = [flow.handleBatch({ size: 4, wait: "1h", oneRequest: true }, (all) => all.map(() => all.length))];
  const add = (length: number) => client.addMany(Array.from({ length }, (_, n) => flow.prepare(n)));
  await add(6);
  expect((await yard.drain(handlers)).map(({ result }) => result)).toEqual([4, 4, 4, 4, 2, 2]);

  const handles = await add(10);
  await new Limits(client).delete("provider", { force: true }); // The worker puts it again.
  work(client, { handlers, concurrency: 2, limits: { provider: { rates: { tokens: "1000/s" } } } });
  const sizes = await Promise.all(handles.map((handle) => handle.result()));
  expect(sizes.sort()).toEqual([2, 2, ...Array(8).fill(4)]);
});
