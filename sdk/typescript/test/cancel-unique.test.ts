import { type Client, defineTask, NotRetryable } from "@switchyard/sdk";
import { expect } from "vitest";
import { aborted, gate, test, warnings, work } from "./helpers.js";

const notify = defineTask({ kind: "notify", queue: "mail" });

/** One mail for a user is being sent, and the next one waits. */
async function runningAndWaiting(client: Client) {
  const started = gate();
  const handler = notify.handle(async (_, job) => {
    started.open();
    await aborted(job);
  });
  work(client, { handlers: [handler] });
  const running = await client.add(notify, 1, { unique: "user-7" });
  await started;
  const waiting = await client.add(notify, 2, { unique: { value: "user-7", mode: "debounce", debounce: "1h" } });
  return { running, waiting };
}

test("cancelUnique cancels the running task and the waiting one, and no other", async ({ client }) => {
  const { running, waiting } = await runningAndWaiting(client);
  const other = await client.add(notify, 3, { unique: "user-8", delay: "1h" });
  const { tasks, ...rest } = await client.cancelUnique(notify, "user-7");
  expect(tasks.map(({ id }) => id).sort()).toEqual([running.id, waiting.id].sort());
  expect(tasks).toContainEqual(expect.objectContaining({ id: running.id, queue: "mail", state: "leased" }));
  expect(rest).toEqual({ more: false });
  const states = await Promise.all([running, waiting, other].map(async (handle) => (await handle.info()).state));
  expect(states).toEqual(["cancelled", "cancelled", "delayed"]);
  expect(await client.cancelUnique({ queue: "mail" }, "user-7")).toEqual({ tasks: [], more: false });
});

test("cancelling what find has returned names the task that is left", async ({ client }) => {
  const said = warnings();
  const { waiting } = await runningAndWaiting(client);
  expect(await (await client.find(notify, "user-7")).cancel()).toBe(true);
  expect(said).toEqual([expect.stringMatching(`${waiting.id}.*cancelUnique`)]);
  expect(await (await client.find(notify, "user-7")).cancel()).toBe(true);
  expect(said).toHaveLength(1);
});

test("cancelUnique reaches dead letters, also more than one request lists", async ({ yard, client }) => {
  await client.queues.create("letters");
  await client.queues.create("mail", { deadLetterQueue: "letters" });
  const add = () => client.add(notify, {}, { unique: "user-7" });
  let left = 101;
  const handler = notify.handle(() => Promise.reject(new NotRetryable("bounced")));
  await add();
  await yard.drain([handler], { allowDead: true, onFailed: async () => void (--left && (await add())) });
  await expect.poll(async () => (await client.queues.describe("letters")).counts.ready).toBe(101);
  const { tasks, more } = await client.cancelUnique(notify, "user-7");
  expect(more).toBe(false);
  expect(tasks.map(({ queue, state }) => `${queue} ${state}`)).toEqual(Array(101).fill("letters dead"));
});

test("cancelUnique needs a task and a value, and takes the key", async ({ client }) => {
  await expect(client.cancelUnique(notify, "")).rejects.toThrow("cancelUnique needs a task and a unique value");
  await expect(client.cancelUnique("mail" as never, "user-7")).rejects.toThrow("expected an object");
  const { id } = await client.add(notify, {}, { unique: "user-7", key: "acme" });
  expect((await client.cancelUnique(notify, "user-7", { key: "acme" })).tasks).toMatchObject([{ id, key: "acme" }]);
});
