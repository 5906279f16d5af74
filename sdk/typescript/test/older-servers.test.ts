// Steps on a server that lacks features.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { Client, defineTask } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import type { TestServer } from "@switchyard/sdk/testing";
import { expect, onTestFinished, vi } from "vitest";
import { test, work } from "./helpers.js";

test.override({ takeOver: false });

const flow = defineTask({ kind: "flow", maxAttempts: 1 });

/** Returns a client from which these features and the order of steps are hidden, and the bodies of its requests. */
async function without({ address }: TestServer, ...features: string[]) {
  const bodies: string[] = [];
  const hide = (key: string, value: string[]) =>
    key === "order" ? undefined : key === "features" ? value.filter((name) => !features.includes(name)) : value;
  const proxy = createServer(async (request, response) => {
    try {
      const body = await text(request);
      bodies.push(body);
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
