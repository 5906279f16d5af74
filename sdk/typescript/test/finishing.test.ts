// No message that was accepted is quietly left unread.
import { defineTask, type TaskHandle } from "@switchyard/sdk";
import { listSteps } from "@switchyard/sdk/steps";
import { expect } from "vitest";
import { flow, gate, quiet, test, using, warnings, work } from "./helpers.js";

test.for([false, true])(
  "a message that comes during the last step gets into the next digest (restarts: %s)",
  async (restartAfterSteps, { yard, client }) => {
    const said = warnings();
    const digests: unknown[] = [];
    const handle = await client.add(flow);
    const handlers = using(async (steps) => {
      const event = await steps.nextMessage("read", "event");
      await steps.run("mail", async () => {
        if (digests.push(event?.value) === 1) await handle.send("event", "two");
      });
      if (!(await steps.tryFinish("finish"))) return steps.continueAsNew();
      return steps.run("clean up", () => handle.send("event", "three").catch(({ reason }) => reason));
    });
    await handle.send("event", "one");
    await yard.drain(handlers, { restartAfterSteps });
    expect(digests).toEqual(["one", "two"]);
    expect(await handle.result()).toBe("TASK_FINISHING");
    expect(await listSteps(handle)).toContainEqual(expect.objectContaining({ name: "finish", type: "finish" }));
    expect(said).toEqual([]);
  },
);

/** The message arrives for a wait that has lost its race. */
const afterRace = (handle: TaskHandle, finish: boolean) =>
  using(async (steps) => {
    await Promise.race([steps.nextMessage("loser", "say"), steps.sleep("silence", 0)]);
    await steps.run("work", () => handle.send("say", "hello"));
    if (!finish || (await steps.tryFinish("finish"))) return "nothing";
    return (await steps.nextMessage("again", "say"))?.value;
  });

test.for([false, true])(
  "tryFinish gives back the message of a wait that has lost a race (restarts: %s)",
  async (restartAfterSteps, { yard, client }) => {
    const handle = await client.add(flow);
    await yard.drain(afterRace(handle, true), { restartAfterSteps });
    expect(await handle.result()).toBe("hello");
  },
);

test("the message of a wait that has lost a race counts as unread at the end", async ({ yard, client }) => {
  const said = warnings();
  const handle = await client.add(flow);
  await yard.drain(afterRace(handle, false));
  expect(said).toEqual([expect.stringContaining(`${handle.id} has completed with 1 unread message`)]);
});

test("a wait that tryFinish has abandoned cannot be awaited", async ({ yard, client }) => {
  const handle = await client.add(flow);
  const handlers = using(async (steps) => {
    const message = steps.nextMessage("read", "say");
    await steps.tryFinish("finish");
    return message;
  });
  await yard.drain(handlers, { allowDead: true });
  await expect(handle.result()).rejects.toThrow('step "read": tryFinish has abandoned it');
});

test("a worker warns of unread messages, however it reports the completion", async ({ client }) => {
  const said: string[] = [];
  const batched = defineTask({ kind: "batched" });
  const tasks = [flow, flow, flow, batched, batched].map((task) => task.prepare());
  const handles = await client.addMany(tasks);
  for (const handle of handles) await handle.send("say");
  // A long result does not go with a poll.
  const results = [undefined, "short", "long".repeat(5000)];
  const handlers = [flow.handle(() => results.pop()), batched.handleBatch({}, () => {})];
  work(client, { handlers, concurrency: 1, logger: { ...quiet, warn: (text: string) => said.push(text) } });
  const warned = () => handles.map(({ id }) => said.filter((text) => text.includes(id) && /unread/.test(text)).length);
  await expect.poll(warned).toEqual([1, 1, 1, 1, 1]);
});

test("a message is refused while the finishing handler still runs", async ({ client }) => {
  const [finishing, done] = [gate<boolean>(), gate()];
  const handlers = using(async (steps) => {
    finishing.open(await steps.tryFinish("finish"));
    await done;
  });
  work(client, { handlers });
  const handle = await client.add(flow);
  expect(await finishing).toBe(true);
  await expect(handle.send("say")).rejects.toMatchObject({ reason: "TASK_FINISHING" });
  done.open();
});
