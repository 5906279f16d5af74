// A signal reaches only the wait that it was meant for, and its sender learns what has become of it.
import { type HandlerSteps, listSteps, redriveFromStep } from "@switchyard/sdk/steps";
import { startTestServer } from "@switchyard/sdk/testing";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { expect } from "vitest";
import { z } from "zod";
import { flow, gate, test, using, warnings, work } from "./helpers.js";

const still = { skipDelays: false };

/** It asks before each refund, and continues as new after every request. */
function agent() {
  const links: string[] = [];
  const refunds: unknown[] = [];
  const handlers = using(async (steps) => {
    const request = await steps.nextMessage("request", "refund");
    await steps.run("ask", () => void links.push(steps.address("approve")));
    if (await steps.receive("approve", z.boolean(), { timeout: "1d" })) {
      await steps.run("refund", () => refunds.push(request?.value));
    }
    await steps.sleep("rest", "1h");
    return steps.continueAsNew();
  });
  return { links, refunds, handlers };
}

test("a late signal approves nothing after a continuation, and its sender is told", async ({ yard, client }) => {
  const said = warnings();
  const { refunds, handlers } = agent();
  const handle = await client.add(flow);
  await handle.send("refund", 5);
  await yard.drain(handlers, still);
  await yard.timeOut(handle);
  expect(await handle.signal("approve", true)).toMatchObject({ received: false, late: true, contested: false });
  expect(said).toEqual([expect.stringContaining(`"approve" for task ${handle.id} is late`)]);

  await handle.send("refund", 5000);
  await yard.drain(handlers);
  expect(refunds).toEqual([]);
  expect(said.at(-1)).toContain("discarded");
  expect(await handle.signal("approve", true)).toMatchObject({ state: "held", received: true, late: false });
});

test("a reminder loop still receives a late signal", async ({ yard, client }) => {
  warnings();
  const handlers = using(async ({ receiveAny }) => {
    for (let i = 0; ; i++) if (await receiveAny(`reminder ${i}`, ["yes"], { timeout: "1d" })) return i;
  });
  const handle = await client.add(flow);
  await yard.drain(handlers);
  await yard.timeOut(handle);
  expect(await handle.signal("yes")).toMatchObject({ late: true });
  await yard.drain(handlers);
  expect(await handle.result()).toBe(1);
});

test.for([false, true])("a link approves one thing, however often it is used (encrypted: %s)", async (encrypted) => {
  const values = encrypted ? valueCodecs(encryption(`k:${btoa("k".repeat(32))}`)) : undefined;
  await using yard = await startTestServer({ values });
  const { links, refunds, handlers } = agent();
  const handle = await yard.client.add(flow);
  for (const amount of [5, 5000, 7]) await handle.send("refund", amount);
  await yard.drain(handlers);
  expect(links[0]).toBe(encodeURIComponent(links[0]));
  expect(await handle.answer(links[0], true)).toMatchObject({ received: true, late: false, alreadySent: false });
  expect(await handle.answer(links[0], true)).toMatchObject({ alreadySent: true });
  await expect(handle.answer(links[0], false)).rejects.toMatchObject({ reason: "SIGNAL_EXISTS" });

  await yard.drain(handlers);
  expect(await handle.answer(links[0], true), "after a continuation").toMatchObject({
    received: false,
    alreadySent: true,
  });
  await yard.timeOut(handle);
  expect(await handle.answer(links[1], true), "after the timeout").toMatchObject({ received: false, late: true });
  await yard.drain(handlers);
  expect(await handle.answer(links[1], true), "after a continuation").toMatchObject({ received: false, late: true });
  await handle.cancel();
  expect(await handle.answer(links[2], true), "after the end").toMatchObject({ received: false, late: true });
  expect(refunds).toEqual([5]);
});

test("an answer can come before its wait, and passes other waits for the same signal", async ({ yard, client }) => {
  let link = "";
  const handlers = using(async ({ address, receiveAny }) => {
    link = address("second", { signal: "no" });
    return [await receiveAny("first", ["yes", "no"]), await receiveAny("second", ["yes", "no"])];
  });
  const handle = await client.add(flow);
  await yard.drain(handlers);
  expect(await handle.answer(link, 2)).toMatchObject({ received: false, late: false });
  expect(await listSteps(handle)).toContainEqual(expect.objectContaining({ type: "signal", addressee: "second" }));
  await handle.signal("yes", 1);
  await yard.drain(handlers);
  expect(await handle.result()).toEqual([
    { name: "yes", value: 1 },
    { name: "no", value: 2 },
  ]);
});

test("a redrive from the question makes its old link late", async ({ yard, client }) => {
  const { links, handlers } = agent();
  const handle = await client.add(flow);
  await handle.send("refund", 5);
  await yard.drain(handlers);
  await redriveFromStep(handle, "ask");
  await yard.drain(handlers);
  expect(await handle.answer(links[0], true)).toMatchObject({ received: false, late: true });
  expect(await handle.answer(links[1], true)).toMatchObject({ received: true });
});

test.for([
  ["with", false],
  ["before", true],
] as const)("a wait that began %s its first can lose while no worker runs", async ([, early], { yard, client }) => {
  let link = "";
  const handlers = using(async (steps) => {
    link = steps.address("approve");
    const approval = steps.receive("approve");
    if (early) await steps.sleep("think", "1s");
    return (await steps.first(approval, steps.receive("withdraw"))).index;
  });
  const handle = await client.add(flow);
  await yard.drain(handlers);
  await handle.signal("withdraw");
  expect(await handle.answer(link, true)).toMatchObject({ received: false, late: true });
  await yard.drain(handlers);
  expect(await handle.result()).toBe(1);
});

test("a message for the loser of a first goes to the next wait, while the handler is busy", async ({ client }) => {
  const busy = gate();
  const handlers = using(async (steps) => {
    const race = steps.first(steps.nextMessage("early", "say"), steps.receive("stop"));
    await steps.run("work", () => busy);
    return [(await race).index, (await steps.nextMessage("later", "say"))?.value];
  });
  work(client, { handlers });
  const handle = await client.add(flow);
  await expect.poll(async () => (await listSteps(handle)).length).toBe(2);
  await handle.signal("stop");
  expect(await handle.send("say", "hello")).toMatchObject({ received: false, unread: 1 });
  busy.open();
  expect(await handle.result()).toEqual([1, "hello"]);
});

test("a signal that may have lost a Promise.race is contested", async ({ yard, client }) => {
  const handle = await client.add(flow);
  await yard.drain(using(({ receive }) => Promise.race([receive("approve"), receive("withdraw")])));
  expect(await handle.signal("withdraw")).toMatchObject({ received: true, contested: false });
  expect(await handle.signal("approve")).toMatchObject({ received: true, contested: true });
});

test.for<[string, (steps: HandlerSteps) => unknown]>([
  ["pass one of its signals", (steps) => [steps.address("a"), steps.receiveAny("a", ["yes", "no"])]],
  ['does not wait for the signal "yes"', (steps) => [steps.receive("a"), steps.address("a", { signal: "yes" })]],
  ["only a receive or a receiveAny", (steps) => [steps.address("a"), steps.nextMessage("a", "say")]],
  ["expected an object", (steps) => steps.address("a", "yes" as never)],
  ["a name of 1 to 255 bytes", (steps) => steps.address("")],
])("an address that nothing could answer is refused: %s", async ([message, run], { yard, client }) => {
  await client.add(flow);
  const [{ error }] = await yard.drain(using(run), { allowDead: true });
  expect(error).toMatchObject({ type: "InvalidStep", message: expect.stringContaining(message) });
});

test("names and addresses are not mixed up quietly", async ({ yard, client }) => {
  const said = warnings();
  const { links, handlers } = agent();
  const handle = await client.add(flow);
  await handle.send("refund", 5);
  await yard.drain(handlers);
  await expect(handle.answer("approve", true)).rejects.toMatchObject({ reason: "INVALID_STEP" });
  await expect(handle.answer("", true)).rejects.toMatchObject({ reason: "INVALID_STEP" });
  await handle.signal(links[0], true);
  expect(said).toEqual([expect.stringContaining("use handle.answer")]);
});
