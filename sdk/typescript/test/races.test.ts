// Races with messages, async functions and timers.
import { setTimeout as pause } from "node:timers/promises";
import { defineTask, type TaskHandle } from "@switchyard/sdk";
import { followLog, listSteps, type Message, type WorkflowSteps } from "@switchyard/sdk/steps";
import { describe, expect } from "vitest";
import { randomOf } from "./differential/program.js";
import { all, gate, test } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 1 });
const using = (run: (steps: WorkflowSteps) => unknown) => [flow.handle((_, { steps }) => run(steps))];
const still = { skipDelays: false };
const logOf = async (handle: TaskHandle) => (await all(followLog(handle))).map(({ text }) => text).join("\n");

type Wait = Promise<Message | void>;
type Race = (waits: Wait[], steps: WorkflowSteps) => Wait;
const wrapped = async (wait: Wait) => await wait;

const RACES: Race[] = [
  (waits) => Promise.race(waits),
  (waits) => Promise.any(waits),
  (waits) => Promise.race(waits.map((wait) => wait.finally(() => {}))),
  (waits) => Promise.race(waits.map((wait) => wait.then((message) => message))),
  async (waits, { first }) => (await first(...waits)).value,
];

test.for([true, false])(
  "loops of races with continuations answer each message once (restarts: %s)",
  async (restartAfterSteps, { yard, client }) => {
    const names = [
      [["a"], ["b"]],
      [["b"], ["a"], ["quiet"]],
      [["a", "b"], ["a"]],
      [["b"], ["a", "b"], ["b"]],
    ];
    const sent = [0, 1, 2, 3, 4, 5];
    const answers = Array.from({ length: 24 }, (): unknown[] => []);
    const handler = flow.handle(async (seed, { steps }) => {
      const random = randomOf(seed as number);
      for (let i = random(4); i >= 0; i--) {
        const waits: Wait[] = names[random(names.length)].map((some, k) => steps.nextMessage(`m${i}.${k}`, some));
        if (i && random(2)) waits.push(steps.sleep(`nap${i}`, random(2) ? 0 : "1h"));
        const message = await RACES[random(RACES.length)](waits, steps);
        if (message) await steps.run(`answer${i}`, () => answers[seed as number].push(message.value));
      }
      return answers[seed as number].length > sent.length ? "too many" : steps.continueAsNew();
    });
    const handles = await client.addMany(answers.map((_, seed) => flow.prepare(seed)));
    const random = randomOf(0);
    for (const value of sent) {
      await Promise.all(handles.map((handle) => handle.send(random(2) ? "a" : "b", value)));
      if (value >= 3) await yard.drain([handler], { ...still, restartAfterSteps });
    }
    expect(answers.map((values) => values.sort())).toEqual(answers.map(() => sent));
  },
);

test("a message in an unfinished Promise.all outlasts a continuation", async ({ yard, client }) => {
  const handler = flow.handle(async (again, { steps }) => {
    if (again) return steps.nextMessage("a", "a");
    await Promise.race([
      Promise.all([steps.nextMessage("a", "a"), steps.nextMessage("b", "b")]),
      steps.sleep("nap", "1h"),
    ]);
    return steps.continueAsNew(true);
  });
  const handle = await client.add(flow, false);
  await handle.send("a", 1);
  await yard.drain([handler]);
  expect((await handle.info()).result).toMatchObject({ value: 1 });
});

test("members of allSettled get their messages one after another", async ({ yard, client }) => {
  const handle = await client.add(flow);
  for (const value of [1, 2]) await handle.send("say", value);
  await yard.drain(using(({ nextMessage }) => Promise.allSettled([nextMessage("a", "say"), nextMessage("b", "say")])));
  expect(await handle.result()).toMatchObject([{ value: { value: 1 } }, { value: { value: 2 } }]);
});

describe("async functions", () => {
  const looping = (race: Race) =>
    using(async (steps) => {
      const seen = [];
      for (const i of [0, 1])
        seen.push(await race([steps.nextMessage(`m${i}`, "say"), steps.sleep(`nap${i}`, "1h")], steps));
      return seen.map((message) => message?.value ?? null);
    });
  const refusal = { type: "InvalidStep", message: expect.stringContaining('"m0": it has lost a race') };

  test.for<[string, Race]>([
    ["the loser", ([message, nap]) => Promise.race([wrapped(message), nap])],
    ["the winner", ([message, nap]) => Promise.race([message, wrapped(nap)])],
    ["both", (waits) => Promise.any(waits.map(wrapped))],
    ["both, without await", (waits) => Promise.race(waits.map(async (wait) => wait))],
  ])("one around %s is refused, and mended code gets the message", async ([, race], { yard, client }) => {
    const handle = await client.add(flow);
    await yard.drain(looping(race), { allowDead: true });
    expect((await handle.info()).error).toMatchObject(refusal);
    await handle.send("say", 1);
    await client.queues.redrive("default");
    await yard.drain(looping(RACES[0]));
    expect((await handle.info()).result).toEqual([null, 1]);
  });

  test.for(["wait", "continuation"])(
    "a loser that has got a message stops the next %s",
    async (next, { yard, client }) => {
      const handle = await client.add(flow);
      const handlers = using(async ({ nextMessage, sleep, run, continueAsNew }) => {
        await Promise.race([wrapped(nextMessage("m0", "say")), sleep("nap", 0)]);
        await run("send", () => handle.send("say", 1));
        return next === "wait" ? nextMessage("m1", "say") : continueAsNew();
      });
      await yard.drain(handlers, { allowDead: true });
      expect((await handle.info()).error).toMatchObject(refusal);
    },
  );

  test.for([false, true])("branches of Promise.all share a name (in a race: %s)", async (raced, { yard, client }) => {
    const handlers = using(async ({ nextMessage, sleep }) => {
      const branch = async (name: string) => [
        await nextMessage(`${name}0`, "say"),
        await nextMessage(`${name}1`, "say"),
      ];
      const both = Promise.all([branch("a"), branch("b")]);
      if (raced) await Promise.race([both, sleep("nap", 0)]);
      return [...(await both).flat(), await nextMessage("last", "say")].map((message) => message?.value);
    });
    const handle = await client.add(flow);
    await yard.drain(handlers);
    for (const value of [1, 2, 3, 4, 5]) {
      await handle.send("say", value);
      await yard.drain(handlers);
    }
    expect((await handle.info()).result).toEqual([1, 3, 2, 4, 5]);
    expect(await logOf(handle)).toContain("still waits");
  });
});

describe("timers", () => {
  const hedging = (timer: () => Promise<string>, effects: string[]) =>
    using(async ({ run, receive }) => {
      const decided = gate();
      const step = run("a", () => decided.then(() => "fast"));
      const winner = await Promise.race([step, timer()]);
      decided.open();
      await step;
      await run(winner, () => effects.push(winner));
      await receive("go");
    });

  test.for([true, false])(
    "a replay lets the timer win again, or warns (it fires: %s)",
    async (fires, { yard, client }) => {
      const effects: string[] = [];
      const timer = () => pause(10, "slow");
      const handle = await client.add(flow);
      await yard.drain(hedging(timer, effects));
      await handle.signal("go");
      await yard.drain(hedging(fires ? timer : gate<string>, effects));
      expect(effects).toEqual(fires ? ["slow"] : ["slow", "fast"]);
      expect((await logOf(handle)).includes("both branches may run")).toBe(!fires);
    },
  );

  test("a step that wins leaves no marker and no warning", async ({ yard, client }) => {
    const handle = await client.add(flow);
    await yard.drain(using(({ run, sleep }) => Promise.race([run("a", () => 1), gate()]).then(() => sleep("b", "1h"))));
    expect(await listSteps(handle)).toHaveLength(2);
    expect(await logOf(handle)).toBe("");
  });

  test("a wait warns that no timer wakes its task", async ({ yard, client }) => {
    const handlers = using(({ sleep }) => Promise.race([sleep("x", "1h"), gate()]));
    const handle = await client.add(flow);
    await yard.drain(handlers);
    expect(await logOf(handle)).toMatch(/step "x".*steps\.sleep/);
  });
});
