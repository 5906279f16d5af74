import { Client, defineTask, type TaskHandle } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { expect } from "vitest";
import { flow, test, using, work } from "./helpers.js";

test.override({ takeOver: false });

const embed = defineTask({ kind: "embed", queue: "embed" });
const numbers = (length: number) => Array.from({ length }, (_, n) => n);
const childrenOf = async (handle: TaskHandle) => (await listSteps(handle)).filter(({ type }) => type === "child");

test("a gather of 3,000 children returns their results in order", async ({ client }) => {
  const children = () => numbers(3000).map((n) => embed.prepare(n, { timeout: "1m", headers: { tenant: "acme" } }));
  const handlers = [...using((steps) => steps.gather("embed", children())), embed.handle((n) => n)];
  work(client, { handlers, concurrency: 500 });
  expect(await (await client.add(flow)).result()).toEqual(numbers(3000));
});

const headers = Object.fromEntries(numbers(50).map((n) => [`h${n}`, "v"]));

test.for([
  ["bytes", () => numbers(35).map(() => embed.prepare("x".repeat(1_000_000)))],
  ["headers", () => numbers(700).map((n) => embed.prepare(n, { headers }))],
] as const)("a gather may have more %s than one request", async ([, children], { yard, client }) => {
  const handle = await client.add(flow);
  const attempts = await yard.drain(using((steps) => steps.gather("embed", children())));
  expect(attempts).toMatchObject([{ suspendedAt: "embed" }]);
  expect(await childrenOf(handle)).toHaveLength(children().length);
});

test("a gather that was cut off goes on in the next attempt, which lists its children otherwise", async ({ yard }) => {
  let cut = false;
  const cutOnce: typeof fetch = (url, init) => {
    if (cut || !String(init?.body).includes('"childrenOffset":1000')) return fetch(url, init);
    cut = true;
    return Promise.resolve(Response.json({ reason: "INTERNAL", message: "cut off" }, { status: 500 }));
  };
  const values = valueCodecs(encryption(`k:${btoa("k".repeat(32))}`));
  const client = new Client({ address: yard.address, fetch: cutOnce, values });
  const ran: unknown[] = [];
  const ingest = defineTask({ kind: "ingest", maxAttempts: 2, retry: { initial: 0 } });
  const handler = ingest.handle((_, { steps }) => {
    const inputs = cut ? numbers(1100).reverse() : numbers(1100);
    return steps.gather(
      "embed",
      inputs.map((n) => embed.prepare(n)),
    );
  });
  const child = embed.handle((n) => {
    ran.push(n);
    return n;
  });
  work(client, { handlers: [handler, child], concurrency: 500 });
  expect(await (await client.add(ingest)).result()).toEqual(numbers(1100).reverse());
  expect(ran).toHaveLength(1100);
});

test.for([
  ["too many children", /10,?000/, () => numbers(10_000).map((n) => embed.prepare(n))],
  ["one huge child", /child 2 of 2: the payload/, () => [embed.prepare(), embed.prepare("x".repeat(2 << 20))]],
  ["a child beyond a request", /child at index 0 is too large/, () => [embed.prepare("x".repeat(40 << 20))]],
] as const)("the error for %s names the cause, and no child runs", async ([, cause, children], { yard, client }) => {
  await client.add(flow);
  const handlers = [...using((steps) => steps.gather("embed", children())), embed.handle(() => {})];
  const error = { type: "InvalidStep", message: expect.stringMatching(cause) };
  expect(await yard.drain(handlers, { allowDead: true })).toMatchObject([{ verdict: "dead", error }]);
});
