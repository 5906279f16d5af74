// A step keeps its entry, its key and its address when a deploy renames it.
import { defineTask, NotRetryable } from "@switchyard/sdk";
import { type HandlerSteps, listSteps, redriveFromStep, StepFailed } from "@switchyard/sdk/steps";
import { expect } from "vitest";
import { flow, test, using, warnings } from "./helpers.js";

const echo = defineTask({ kind: "echo" });
const NAMES = ["run", "sleep", "receive", "message", "gather", "add", "finish"];
type Code = "old" | "new";

/** Returns the same handler with the names before or after the deploy. */
function deployed(code: Code, seen: { effects: string[]; keys: Set<string>; links: Set<string> }) {
  const handlers = using(async (steps) => {
    if (code === "new") for (const name of NAMES) steps.renamed(`new ${name}`, { was: `old ${name}` });
    seen.keys.add(steps.key(`${code} run`));
    seen.links.add(steps.address(`${code} receive`));
    const values = [await steps.run(`${code} run`, () => seen.effects.push(code))] as unknown[];
    await steps.sleep(`${code} sleep`, "1h");
    values.push(await steps.receive(`${code} receive`));
    values.push((await steps.nextMessage(`${code} message`, "say"))?.value);
    values.push(await steps.gather(`${code} gather`, [echo.prepare(4)]));
    await steps.add(`${code} add`, echo.prepare(5));
    values.push(await steps.tryFinish(`${code} finish`));
    await steps.receive("end");
    return values;
  });
  return [...handlers, echo.handle((input) => input)];
}

test.for<Code>(["old", "new"])("old and new code take turns, and %s code begins", async (first, { yard, client }) => {
  const said = warnings();
  const seen = { effects: [], keys: new Set<string>(), links: new Set<string>() };
  const codes: Code[] = first === "old" ? ["old", "new"] : ["new", "old"];
  const handle = await client.add(flow);
  const events = [
    () => yard.timeOut(handle),
    () => handle.answer([...seen.links][0], 2),
    () => handle.send("say", 3),
    () => handle.signal("end"),
    () => {},
  ];
  for (const [i, event] of events.entries()) {
    await yard.drain(deployed(codes[i % 2], seen), { skipDelays: false });
    await event();
  }
  expect(await handle.result()).toEqual([1, 2, 3, [4], true]);
  expect([seen.effects, seen.keys.size, seen.links.size]).toEqual([[first], 1, 1]);
  const steps = (await listSteps(handle)).filter(({ type }) => type !== "child" && type !== "signal");
  expect(steps).toHaveLength(NAMES.length + 1);
  expect(steps[0]).toMatchObject({ name: `${first} run`, formerName: first === "new" ? "old run" : undefined });
  expect(said).toEqual([]);
});

test.for(["approve", "confirm"])("a renamed wait receives the signal %s, also for old code", async (name, { yard }) => {
  const handle = await yard.client.add(flow);
  await yard.drain(
    using((steps) => {
      steps.renamed("confirm", { was: "approve" });
      return steps.receive("confirm");
    }),
  );
  expect(await handle.signal(name, 1)).toMatchObject({ received: true });
  await yard.drain(using((steps) => steps.receive("approve")));
  expect(await handle.result()).toBe(1);
});

test("a failure has the handler's name for the step, and a redrive finds its entry", async ({ yard, client }) => {
  const handle = await client.add(flow);
  const decline = () => Promise.reject(new NotRetryable("declined"));
  await yard.drain(
    using((steps) => steps.run("charge", decline).catch(() => steps.receive("go"))),
    { allowDead: true },
  );
  const keys: string[] = [];
  const handlers = using((steps) => {
    steps.renamed("pay", { was: "charge" });
    keys.push(steps.key("pay"));
    return steps.run("pay", () => "paid");
  });
  await handle.signal("go");
  const [{ thrown }] = await yard.drain(handlers, { allowDead: true });
  expect(thrown).toBeInstanceOf(StepFailed);
  expect(thrown).toMatchObject({ step: "pay" });
  expect((await handle.info()).step).toBe("charge");
  await redriveFromStep(handle, "charge");
  await yard.drain(handlers);
  expect(await handle.result()).toBe("paid");
  expect(keys[1]).not.toBe(keys[0]);
});

test("a step that was renamed without a declaration leaves a warning on the task", async ({ yard, client }) => {
  warnings();
  const handle = await client.add(flow);
  const named = (name: string, child: number) =>
    using(async (steps) => {
      await steps.add("child", echo.prepare(child));
      await steps.receive("go");
      await steps.run(name, () => 1);
      if (name === "charge") await steps.receive("end");
    });
  await handle.signal("go");
  await yard.drain(named("charge", 1));
  await handle.signal("end");
  await yard.drain(named("pay", 2));
  expect((await handle.info()).raw.run?.workerWarnings).toEqual([
    expect.stringContaining('step "child": a child has another kind or input'),
    expect.stringContaining('step "charge": an earlier run has completed it'),
  ]);
});

const was = { was: "old" };
const one = () => 1;

test.for<[string, (steps: HandlerSteps) => unknown]>([
  ['before the first use of "new"', (steps) => [steps.run("new", one), steps.renamed("new", was)]],
  ['before the first use of "old"', (steps) => [steps.key("old"), steps.renamed("new", was)]],
  ['"old" is in another call', (steps) => [steps.renamed("new", was), steps.renamed("other", was)]],
  ['"new" is in another call', (steps) => [steps.renamed("new", was), steps.renamed("newer", { was: "new" })]],
  ["used twice", (steps) => [steps.renamed("new", was), steps.run("new", one), steps.run("old", one)]],
  ["must be another one", (steps) => steps.renamed("old", was)],
  ["inside a step", (steps) => steps.run("a", () => steps.renamed("new", was))],
  ['as in { was: "old" }', (steps) => steps.renamed("new", "old" as never)],
  ["there is no option was", (steps) => steps.run("new", one, was as never)],
])("a mistaken renaming is refused: %s", async ([message, run], { yard, client }) => {
  await client.add(flow);
  const [{ error }] = await yard.drain(using(run), { allowDead: true });
  expect(error).toMatchObject({ type: "InvalidStep", message: expect.stringContaining(message) });
});
