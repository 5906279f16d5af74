// Steps on a server that lacks features.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { Client, defineTask } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import { Limits } from "@switchyard/sdk/limits";
import type { TestServer } from "@switchyard/sdk/testing";
import { expect, onTestFinished, vi } from "vitest";
import { quiet, test, using, warnings, work } from "./helpers.js";

test.override({ takeOver: false });

const flow = defineTask({ kind: "flow", maxAttempts: 1 });

const NEEDS: Record<string, RegExp> = {
  wait_addresses: /"address"|"rivals"/,
  finish_steps: /STEP_TYPE_FINISH/,
  renamed_steps: /"formerName"/,
  run_warnings: /"warnings"/,
  large_gathers: /"childrenTotal"/,
  cancel_unique: /:cancelUnique/,
  limits: /\/limits|Cost |"(cost|limit|batches)"/,
  deferred_timeouts: /"deferTimeout"/,
};

/** Returns a client from which these features are hidden, and the bodies of its requests. */
async function without({ address }: TestServer, ...features: string[]) {
  const bodies: string[] = [];
  const hide = (key: string, value: string[]) =>
    key === "order" && features.includes("parallel_waits")
      ? undefined
      : key === "features"
        ? value.filter((name) => !features.includes(name))
        : value;
  const proxy = createServer(async (request, response) => {
    try {
      const body = await text(request);
      bodies.push(body);
      // Such a server refuses the paths and fields of these features.
      if (features.some((name) => NEEDS[name]?.test(`${request.url} ${body}`))) {
        return void response.writeHead(400).end('{"reason":"INVALID_REQUEST","message":"unknown"}');
      }
      const init = { method: request.method, body: body || undefined, headers: { "content-type": "application/json" } };
      const answer = await fetch(`http://${address}${request.url}`, init);
      response.writeHead(answer.status).end(JSON.stringify(await answer.json(), hide));
    } catch {
      response.destroy();
    }
  }).listen(0, "127.0.0.1");
  onTestFinished(() => proxy.close().closeAllConnections());
  await once(proxy, "listening");
  return { bodies, client: new Client({ address: `127.0.0.1:${(proxy.address() as AddressInfo).port}` }) };
}

test.for([
  ["steps", {}],
  ["parallel_waits", { maxAttempts: 2 }],
] as const)("no function runs that needs the missing feature %s", async ([feature, options], { yard }) => {
  const { client } = await without(yard, feature, "parallel_waits");
  const charge = vi.fn();
  work(client, { handlers: [flow.handle((_, { steps }) => steps.run("charge", charge, options))] });
  await expect((await client.add(flow)).result()).rejects.toThrow(`(${feature})`);
  expect(charge).not.toHaveBeenCalled();
});

test("without parallel_waits, waits take turns and no new field is sent", async ({ yard }) => {
  const { client, bodies } = await without(yard, "parallel_waits", "messages");
  const echo = defineTask({ kind: "echo" });
  const handler = flow.handle((_, { steps }) =>
    Promise.all([
      steps.receive("a"),
      steps.sleep("b", 0).then(() => null),
      steps.gather("c", [echo.prepare(2)]),
      steps.run("d", () => 3),
    ]),
  );
  work(client, { handlers: [handler, echo.handle((input) => input)] });
  const handle = await client.add(flow);
  await expect.poll(async () => (await handle.info()).state).toBe("held");
  expect((await listSteps(handle)).map(({ name }) => name).sort()).toEqual(["a", "d"]);
  await handle.signal("a", 1);
  expect(await handle.result()).toEqual([1, null, [2], 3]);
  expect(bodies.join()).not.toMatch(/journalVersion|suspendAfter|digest/);
});

test("without failed_steps, a failure does not name its step", async ({ yard }) => {
  const { client, bodies } = await without(yard, "failed_steps");
  const decline = () => Promise.reject(new Error("declined"));
  work(client, { handlers: [flow.handle((_, { steps }) => steps.run("charge", decline))] });
  await expect((await client.add(flow)).result()).rejects.toThrow("declined");
  expect(bodies.join()).not.toContain("failedStep");
});

test("without wait_addresses, an answer is refused and a race still works", async ({ yard }) => {
  const { client } = await without(yard, "wait_addresses");
  work(client, { handlers: using((steps) => steps.first(steps.receive("yes"), steps.sleep("limit", "1h"))) });
  const handle = await client.add(flow);
  await expect(handle.answer("any.eWVz", true)).rejects.toThrow("(wait_addresses)");
  await handle.signal("yes", 1);
  expect(await handle.result()).toEqual({ index: 0, value: 1 });
});

test("without finish_steps, tryFinish fails", async ({ yard }) => {
  const { client } = await without(yard, "finish_steps");
  work(client, { handlers: using((steps) => steps.tryFinish("end")) });
  await expect((await client.add(flow)).result()).rejects.toThrow("(finish_steps)");
});

test("without renamed_steps, a step is recorded under its former name", async ({ yard }) => {
  const { client } = await without(yard, "renamed_steps");
  const handlers = using((steps) => {
    steps.renamed("pay", { was: "charge" });
    return steps.run("pay", () => 1);
  });
  work(client, { handlers });
  const handle = await client.add(flow);
  await handle.result();
  expect(await listSteps(handle)).toMatchObject([{ name: "charge" }]);
});

test("without limits, no cost is ignored", async ({ yard }) => {
  const { client } = await without(yard, "limits");
  const cost = { tokens: 1 };
  await expect(client.add(flow, 1, { cost })).rejects.toThrow("(limits)");
  await expect(client.queues.create("chat", { limit: "provider" })).rejects.toThrow("(limits)");
  await expect(new Limits(client).list()).rejects.toThrow("(limits)");
  const handler = flow.handle((take, job) =>
    take === true ? job.takeCost(cost) : job.steps.add("child", flow.prepare(1, { cost })),
  );
  work(client, { handlers: [handler] });
  for (const take of [true, false]) await expect((await client.add(flow, take)).result()).rejects.toThrow("(limits)");
});

test("without large_gathers, the error names the limit", async ({ yard }) => {
  const { client } = await without(yard, "large_gathers");
  const children = Array.from({ length: 1001 }, () => flow.prepare());
  work(client, { handlers: using((steps) => steps.gather("all", children)) });
  await expect((await client.add(flow)).result()).rejects.toThrow("it has 1001 children, but this server allows 1,000");
});

test("without cancel_unique, only cancelUnique fails", async ({ yard }) => {
  const { client } = await without(yard, "cancel_unique");
  const said = warnings();
  await client.add(flow, {}, { unique: "user-7" });
  await expect(client.cancelUnique(flow, "user-7")).rejects.toThrow("(cancel_unique)");
  expect(await (await client.find(flow, "user-7")).cancel()).toBe(true);
  expect(said).toEqual([]);
});

test("without deferred_timeouts, a timeout shortens the wait of a batch, with a warning", async ({ yard }) => {
  const { client } = await without(yard, "deferred_timeouts");
  const lines: string[] = [];
  const declared = defineTask({ kind: "declared", timeout: "20s" });
  const undeclared = defineTask({ kind: "undeclared" });
  const handlers = [declared, undeclared].map((task) => task.handleBatch({ wait: "1h" }, () => {}));
  work(client, { handlers, logger: { ...quiet, warn: (line: string) => lines.push(line) } });
  await expect.poll(() => lines).toEqual([expect.stringContaining("wait of declared from 3600 s to 1 s")]);
  await (await client.add(undeclared, 1, { timeout: "10s" })).result();
  expect(lines.slice(1)).toEqual([expect.stringContaining("wait of undeclared from 3600 s to 0.5 s")]);
});
