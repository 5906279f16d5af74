// It has a file of its own, since nothing in its process may have waited before.
import { defineTask } from "@switchyard/sdk";
import { expect, onTestFinished, vi } from "vitest";
import { gate, test, work } from "./helpers.js";

test("a busy worker that has never waited runs the subtask that its only handler waits for", async ({ client }) => {
  const [task, part] = [defineTask({ kind: "task" }), defineTask({ kind: "part" })];
  await client.addMany(Array.from({ length: 1100 }, () => task.prepare()));
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now());
  onTestFinished(() => clock.mockRestore());
  const result = gate<unknown>();
  let runs = 0;
  const handler = task.handle(async () => {
    if (++runs === 1100) result.open(await (await client.add(part)).result());
  });
  work(client, { handlers: [handler, part.handle(() => 7)], concurrency: 1 });
  expect(await result).toBe(7);
});
