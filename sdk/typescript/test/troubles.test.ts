import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, defineTask } from "@switchyard/sdk";
import { Worker } from "@switchyard/sdk/worker";
import { expect, onTestFinished, vi } from "vitest";
import { file, gate, quiet, test, work } from "./helpers.js";

const task = defineTask({ kind: "task", retry: { initial: 0 } });
const handlers = [task.handle(() => "done")];

test("a worker stops while it waits for its first token", async () => {
  const asked = gate();
  const token = () => (asked.open(), new Promise<string>(() => {}));
  const worker = new Worker(new Client({ token, requestTimeout: "1h" }), { handlers, logger: quiet });
  const running = worker.run({ signal: new AbortController().signal });
  await asked;
  await worker.stop();
  await expect(running).resolves.toBeUndefined();
});

test("a logger that rejects is reported, and work goes on", async ({ client }) => {
  const printed = vi.spyOn(console, "error").mockReturnValue();
  onTestFinished(() => printed.mockRestore());
  work(client, { handlers, logger: { ...quiet, info: () => Promise.reject(new Error("no disk")) } });
  expect(await (await client.add(task)).result()).toBe("done");
  await vi.waitFor(() => expect(printed.mock.calls.join()).toContain("no disk"), 60_000);
});

test.for([
  ["a child that stops its worker on a signal finishes its task", "signal", 1],
  ["a replacement child that fails to start is started again", "crash", 2],
] as const)("%s", async ([, input, attempt], { client }) => {
  const directory = mkdtempSync(join(tmpdir(), "troubles-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  vi.stubEnv("BAD_START", join(directory, "bad"));
  work(client, { handlers, isolation: "process", entry: file("programs/troubled.js") });
  expect(await (await client.add(task, input)).result()).toBe(attempt);
});
