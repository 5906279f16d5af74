// Calls that follow something other than a step, such as a timer, while another call is open.
import { setTimeout as pause } from "node:timers/promises";
import { defineTask, Snooze, type TaskHandle } from "@switchyard/sdk";
import { followLog, listSteps, redriveFromStep, type WorkflowSteps } from "@switchyard/sdk/steps";
import { expect } from "vitest";
import { all, gate, test } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 2, retry: { initial: 0 } });
const using = (run: (steps: WorkflowSteps) => unknown) => [flow.handle((_, { steps }) => run(steps))];
const unbroken = { restartAfterSteps: false };
const logOf = async (handle: TaskHandle) => (await all(followLog(handle))).map(({ text }) => text);
const namesOf = async (handle: TaskHandle) => (await listSteps(handle)).map(({ name }) => name);
const markersOf = async (handle: TaskHandle) => (await namesOf(handle)).filter((name) => name.includes(":late "));

/** Step "a" cannot end before its fallback has begun. The async function hides the race from its promise. */
function hedging(timer: () => Promise<unknown>, fallback: (endA: () => Promise<unknown>) => unknown, name = "b") {
  return using(async ({ run, receive }) => {
    await run("before", () => 0);
    const end = gate();
    const a = (async () => await run("a", () => end.then(() => "a")))();
    const winner = await Promise.race([a, timer().then(() => "timer")]);
    if (winner === "timer") await run(name, () => fallback(() => (end.open(), a)));
    end.open();
    await receive("go");
    return winner;
  });
}

const brief = () => pause(10);
const outlast = (endA: () => Promise<unknown>) => endA();

test.for([
  ["short", "b", /^switchyard:late b after 1$/],
  ["long", "é".repeat(127), /^switchyard:late é+~\w+ after 1$/],
] as const)("a step loses again to a fallback with a %s name", async ([, name, marker], { yard, client }) => {
  const handle = await client.add(flow);
  await yard.drain(hedging(brief, outlast, name), unbroken);
  await handle.signal("go");
  await yard.drain(hedging(brief, outlast, name), unbroken);
  expect(await handle.result()).toBe("timer");
  expect(await markersOf(handle)).toEqual([expect.stringMatching(marker)]);
  expect(await logOf(handle)).toEqual([]);
});

test("an instant fallback after a long timer is not skipped", async ({ yard, client }) => {
  const long = () => pause(3000);
  const handlers = hedging(long, () => 1);
  const handle = await client.add(flow);
  await yard.drain(handlers, unbroken);
  await handle.signal("go");
  await yard.drain(handlers, unbroken);
  expect(await handle.result()).toBe("timer");
});

test("a fallback that has left no entry runs again", async ({ yard, client }) => {
  const handle = await client.add(flow);
  await handle.signal("go");
  const seen: string[][] = [];
  const handlers = hedging(brief, async (endA) => {
    seen.push(await markersOf(handle));
    await endA();
    if (seen.length === 1) throw new Snooze(1);
  });
  await yard.drain(handlers, unbroken);
  expect(await handle.result()).toBe("timer");
  expect(seen).toEqual([["switchyard:late b after 1"], ["switchyard:late b after 1"]]);
});

test("a replay without the late call warns once and goes on", async ({ yard, client }) => {
  const handle = await client.add(flow);
  await yard.drain(hedging(brief, outlast), unbroken);
  await handle.signal("go");
  await yard.drain(hedging(gate, outlast), unbroken);
  expect(await handle.result()).toBe("a");
  expect((await logOf(handle)).filter((line) => /"b".*both branches/.test(line))).toHaveLength(1);
});

test.for([true, false])("sequences and gathers get no marker (restarts: %s)", async (restarts, { yard, client }) => {
  const handle = await client.add(flow);
  const handlers = using(async ({ run, receive }) => {
    void receive("unawaited");
    await brief();
    await run("first", brief);
    await brief();
    await Promise.all(["a", "b", "c"].map((name) => run(name, brief).then(() => run(`${name}2`, brief))));
  });
  await yard.drain(handlers, { restartAfterSteps: restarts });
  expect(await namesOf(handle)).toHaveLength(8);
});

test("a journal gets at most 100 markers", async ({ yard, client }) => {
  const handle = await client.add(flow);
  const handlers = using(async ({ run }) => {
    const end = gate();
    void run("open", () => end);
    for (let i = 0; i < 102; i++) await pause(1).then(() => run(`s${i}`, () => i));
    end.open();
  });
  await yard.drain(handlers, unbroken);
  expect(await markersOf(handle)).toHaveLength(100);
});

test("finishing without a completed step warns", async ({ yard, client }) => {
  const handle = await client.add(flow);
  let runs = 0;
  const handlers = using(async ({ run }) => {
    await run("charge", () => 1);
    if (runs++) return run("ship", () => 1);
    await run("refund", () => 1);
    throw new Error("once");
  });
  await yard.drain(handlers, unbroken);
  expect((await logOf(handle)).filter((line) => line.includes("finished without"))).toEqual([
    expect.stringContaining('step "refund": an earlier run has completed it'),
  ]);
});

test("a branch that is still open at the return gets no warning", async ({ yard, client }) => {
  const handle = await client.add(flow);
  let runs = 0;
  const handlers = using(async ({ run }) => {
    const branch = run("a", () => 1).then(() => run("b", () => 1));
    branch.catch(() => {});
    if (runs++) return;
    await branch;
    throw new Error("once");
  });
  await yard.drain(handlers, unbroken);
  expect((await logOf(handle)).join()).not.toContain("finished without");
});

test("a step whose very promise has lost loses again", async ({ yard, client }) => {
  const handle = await client.add(flow);
  const handlers = using(async ({ run, sleep }) => {
    const end = gate<string>();
    const a = run("a", () => end);
    const winner = await Promise.race([a, pause(10, "timer")]);
    if (winner === "timer") await run("b", () => (end.open("a"), a));
    await sleep("nap", "1h");
    return winner;
  });
  await yard.drain(handlers, unbroken);
  expect(await handle.result()).toBe("timer");
});

test.for([
  ["a", "a"],
  ["a", "timer"],
  ["b", "timer"],
])("after a redrive from %s, %s can win and stays the winner", async ([from, winner], { yard, client }) => {
  const handle = await client.add(flow);
  await yard.drain(hedging(brief, outlast), unbroken);
  await redriveFromStep(handle, from);
  const quick = using(async ({ run, receive }) => {
    await run("before", () => 0);
    const value = await run("a", () => "a");
    await receive("go");
    return value;
  });
  const handlers = winner === "a" ? quick : hedging(brief, outlast);
  await yard.drain(handlers, unbroken);
  await handle.signal("go");
  await yard.drain(handlers, unbroken);
  expect(await handle.result()).toBe(winner);
  expect(await logOf(handle)).toEqual([]);
});
