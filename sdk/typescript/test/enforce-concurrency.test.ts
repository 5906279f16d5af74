import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineTask } from "@switchyard/sdk";
import { expect, onTestFinished, vi } from "vitest";
import { file, gate, quiet, test, work } from "./helpers.js";

const task = defineTask({ kind: "task", maxAttempts: 2, retry: { initial: 0 } });
const other = defineTask({ kind: "other", maxAttempts: 1 });
const oneSlot = { concurrency: 1, enforceConcurrency: true, killAfter: 50 };

test.for(["timeout", "cancellation"])("a handler that ignores its %s keeps its slot", async (stop, { client }) => {
  const [started, proceed] = [gate(), gate()];
  const [ran, error] = [vi.fn(), vi.fn()];
  const hanging = task.handle(() => {
    started.open();
    return proceed;
  });
  const queues = ["default", "more"];
  const worker = work(client, {
    ...oneSlot,
    queues,
    handlers: [hanging, other.handle(ran)],
    logger: { ...quiet, error },
  });
  const first = await client.add(task, {}, { maxAttempts: 1, timeout: stop === "timeout" ? "1s" : "1h" });
  await started;
  if (stop === "cancellation") await first.cancel();
  await expect.poll(() => worker.alive).toBe(false);
  await expect.poll(() => error.mock.calls.join()).toContain("enforceConcurrency");
  const others = await Promise.all(queues.map((queue) => client.add(other, {}, { queue })));
  for (const handle of others) await expect.poll(async () => (await handle.info()).state).toBe("ready");
  expect(ran).not.toHaveBeenCalled();

  proceed.open();
  await Promise.all(others.map((handle) => handle.result()));
  await expect.poll(() => worker.alive).toBe(true);
});

test("a full worker leaves a subtask to another worker", async ({ client }) => {
  const parent = task.handle(async () => (await client.add(other)).result());
  const worker = work(client, { ...oneSlot, handlers: [parent, other.handle(() => "same")] });
  const handle = await client.add(task);
  await expect.poll(() => worker.alive).toBe(false);
  work(client, { handlers: [other.handle(() => "another")] });
  expect(await handle.result()).toBe("another");
  await expect.poll(() => worker.alive).toBe(true);
});

test("a suspect in a child of its own counts towards the limit", async ({ client }) => {
  const directory = mkdtempSync(join(tmpdir(), "limit-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const lock = join(directory, "lock");
  const queues = ["default", "idle"];
  const suspect = await client.add(task, { lock, crash: true });
  const entry = file("programs/exclusive.js");
  work(client, { ...oneSlot, queues, handlers: [task.handle(() => {})], isolation: "process", entry });
  await expect.poll(() => existsSync(`${lock}.used`)).toBe(true);
  // The poll of the idle queue is still open, and brings this task to a full worker.
  const next = await client.add(task, { lock }, { queue: "idle" });
  expect([await suspect.result(), await next.result()]).toEqual([2, 1]);
});
