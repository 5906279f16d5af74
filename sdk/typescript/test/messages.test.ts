import { defineTask } from "@switchyard/sdk";
import { listSteps, type Message, type WorkflowSteps } from "@switchyard/sdk/steps";
import { expect } from "vitest";
import { z } from "zod";
import { file, test, work } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 1 });
const using = (run: (steps: WorkflowSteps) => unknown) => [flow.handle((_, { steps }) => run(steps))];
const still = { skipDelays: false };

test("messages queue up, a repeated one is recognised, and a late one is refused", async ({ yard, client }) => {
  const handlers = using(async ({ nextMessage }) => [
    ...(await Promise.all([nextMessage("a", "say"), nextMessage("b", "say", z.coerce.string())])),
    await nextMessage("c", { say: z.number(), stop: z.null() }),
    (await nextMessage("d", ["say"], { timeout: "1h" })) ?? "none",
  ]);
  const handle = await client.add(flow);
  expect(await handle.send("say", 1, { id: "x" })).toEqual({
    state: "ready",
    alreadySent: false,
    received: false,
    unread: 1,
  });
  expect(await handle.send("say", 1, { id: "x" })).toMatchObject({ alreadySent: true });
  await handle.send("say", 1);
  await yard.drain(handlers);
  expect(await handle.send("stop")).toMatchObject({ state: "held", received: true, unread: 0 });
  await yard.drain(handlers);
  await yard.timeOut(handle);
  await yard.drain(handlers);
  expect(await handle.result()).toMatchObject([{ value: 1 }, { value: "1" }, { name: "stop", value: null }, "none"]);
  await expect(handle.send("say")).rejects.toMatchObject({ reason: "TASK_ALREADY_COMPLETED" });
});

type Race = (
  message: Promise<Message | undefined>,
  nap: Promise<void>,
  steps: WorkflowSteps,
) => Promise<Message | void>;

test.for<[string, Race]>([
  ["first", async (message, nap, { first }) => (await first(message, nap)).value],
  ["Promise.race", (message, nap) => Promise.race([message, nap])],
  ["Promise.any", (message, nap) => Promise.any([nap, message])],
  ["a race with then", (message, nap) => Promise.race([nap.then(() => {}), message.then((one) => one)])],
])("the loser of %s in a loop eats no message", async ([, race], { yard, client }) => {
  const handlers = using(async (steps) => {
    const seen = [];
    for (let i = 0; i < 4; i++) {
      const message = await race(steps.nextMessage(`m${i}`, "say"), steps.sleep(`nap${i}`, "1h"), steps);
      seen.push(await steps.run(`answer${i}`, () => message?.value ?? "nothing"));
    }
    return seen;
  });
  const handle = await client.add(flow);
  for (const restartAfterSteps of [false, true]) {
    await yard.drain(handlers, { ...still, restartAfterSteps });
    await yard.timeOut(handle);
  }
  for (const value of [1, 2]) await handle.send("say", value);
  await yard.drain(handlers, { ...still, restartAfterSteps: true });
  expect((await handle.info()).result).toEqual(["nothing", "nothing", 1, 2]);
});

test("the loser of a race can still be awaited, and then keeps its message", async ({ yard, client }) => {
  const handlers = using(async ({ nextMessage, sleep }) => {
    const message = nextMessage("a", "say");
    for (const name of ["x", "y"]) await Promise.race([message, sleep(name, 0)]);
    return [await message, await nextMessage("b", "say")];
  });
  const handle = await client.add(flow);
  await yard.drain(handlers);
  for (const value of [1, 2]) await handle.send("say", value);
  await yard.drain(handlers);
  expect(await handle.result()).toMatchObject([{ value: 1 }, { value: 2 }]);
});

test("first cancels the children of a gather that has lost", async ({ yard, client }) => {
  const handle = await client.add(flow);
  const handlers = using(async ({ first, gather, receive }) => {
    await first(gather("all", [defineTask({ kind: "slow" }).prepare()]), receive("stop"));
  });
  await yard.drain(handlers);
  await handle.signal("stop");
  await yard.drain(handlers);
  const [gathered, child] = await listSteps(handle);
  expect(gathered.state).toBe("abandoned");
  await expect(client.handleOf(flow, child.task!.id).result()).rejects.toMatchObject({ state: "cancelled" });
});

test("a run continues with its ID, headers and unread messages, and with new keys", async ({ yard, client }) => {
  const chat = defineTask({ kind: "chat", input: z.array(z.unknown()), headers: { tenant: "none" } });
  const keys = new Set<string>();
  const handler = chat.handle(async (said, { steps, headers }) => {
    if (said.length === 3) return [headers.tenant, ...said];
    const message = await steps.nextMessage("next", "say");
    void steps.nextMessage("forgotten", "say");
    await steps.run("answer", () => keys.add(steps.key("answer")).size);
    return steps.continueAsNew([...said, message?.value]);
  });
  const handle = await client.add(chat, [], { headers: { tenant: "ann" } });
  for (const value of [1, 2, 3]) await handle.send("say", value);
  await yard.drain([handler], { restartAfterSteps: true });
  expect((await handle.info()).result).toEqual(["ann", 1, 2, 3]);
  expect(keys.size).toBe(3);
});

test("a signal that the handler has not seen outlasts a continuation", async ({ yard, client }) => {
  const handler = flow.handle(async (again, { steps }) => {
    const stop = steps.receive("stop");
    if (again) return stop;
    await steps.sleep("nap", 0);
    return steps.continueAsNew(true);
  });
  const handle = await client.add(flow, false);
  await handle.signal("stop", 1);
  await yard.drain([handler]);
  expect((await handle.info()).result).toBe(1);
});

test("a step that fails beside a continuation prevents it", async ({ yard, client }) => {
  const handle = await client.add(flow, "old", { maxAttempts: 2, retry: { initial: "1h" } });
  const away = () => Promise.reject(new Error("away"));
  await yard.drain(
    using(({ run, continueAsNew }) => Promise.all([run("a", away), continueAsNew("new")])),
    still,
  );
  expect(await handle.info()).toMatchObject({ state: "retrying", input: "old" });
});

test("mistakes with the calls for messages make the task dead", async ({ yard, client }) => {
  const mistakes: Record<string, (steps: WorkflowSteps) => Promise<unknown>> = {
    "at least one wait": ({ first }) => first(),
    "the very promise": ({ first, run, sleep }) =>
      first(
        run("a", () => 1),
        sleep("b", 0),
      ),
    "the name of a message": ({ nextMessage }) => nextMessage("a", z.string() as never),
    "only the task's next input": ({ continueAsNew }) => continueAsNew(flow.prepare()),
    "the input of typed": ({ continueAsNew }) => continueAsNew(1),
    "cannot nest": ({ run, continueAsNew }) => run("a", () => continueAsNew()),
    "use maxAttempts": ({ run }) => run("a", () => 1, { attempts: 2 } as never),
    async "was abandoned"({ first, receive, sleep }) {
      const loser = receive("a");
      await first(loser, sleep("b", 0));
      await loser;
    },
  };
  const typed = defineTask({ kind: "typed", input: z.string() });
  const handles = await client.addMany(Object.keys(mistakes).map((text) => typed.prepare(text)));
  await yard.drain([typed.handle((text, { steps }) => mistakes[text](steps))], { allowDead: true });
  expect(await Promise.all(handles.map(async (handle) => (await handle.info()).error))).toMatchObject(
    Object.keys(mistakes).map((text) => ({ type: "InvalidStep", message: expect.stringContaining(text) })),
  );
});

test("messages and continuations work in a child process", async ({ client }) => {
  work(client, { handlers: using(() => {}), isolation: "process", entry: file("programs/chatting.js") });
  const handle = await client.add(flow, 0);
  for (const value of [1, 2, 0]) await handle.send("add", value);
  expect(await handle.result()).toBe(3);
});
