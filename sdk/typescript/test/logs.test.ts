import { defineTask } from "@switchyard/sdk";
import { followLog } from "@switchyard/sdk/steps";
import { expect, onTestFinished } from "vitest";
import { all, gate, test, work } from "./helpers.js";

const task = defineTask({ kind: "task" });

test("a log is followed while its task runs, and from a cursor", async ({ client }) => {
  const seen = gate();
  const handler = task.handle(async (_, { log }) => {
    log("100%s \ud800");
    await seen;
    log.debug("too low");
    log.error("page", { n: 7 });
  });
  work(client, { handlers: [handler], taskLogs: true });
  const handle = await client.add(task);
  const lines = followLog(handle);
  expect((await lines.next()).value).toMatchObject({ number: 1, text: "100%s \ufffd", level: "info", attempt: 1 });
  expect(await all(followLog(handle, { wait: false }))).toHaveLength(1);
  await expect(all(followLog(handle, { signal: AbortSignal.timeout(20) }))).rejects.toMatchObject({
    name: "TimeoutError",
  });
  seen.open();
  for (const rest of [lines, followLog(handle, { cursor: 1 }), followLog(handle, { cursor: -1 })]) {
    expect(await all(rest)).toMatchObject([{ number: 2, text: "page { n: 7 }", level: "error", dropped: 0 }]);
  }
});

test("a replay repeats only warnings, and nothing is kept without taskLogs", async ({ yard, client }) => {
  const handler = task.handle(async (_, { steps, log }) => {
    log("before");
    log.warn("careful");
    await steps.run("a", () => log("inside"));
    await steps.sleep("nap", "1m");
    log("after");
  });
  const logged = async (taskLogs: boolean) => {
    const handle = await client.add(task);
    await yard.drain([handler], { taskLogs });
    return (await all(followLog(handle))).map(({ text, step }) => (step ? `${text} ${step}` : text));
  };
  expect(await logged(true)).toEqual(["before", "careful", "inside a", "careful", "after"]);
  expect(await logged(false)).toEqual([]);
});

test("a flood keeps the newest lines, and counts the others", async ({ yard, client }) => {
  const handle = await client.add(task);
  await yard.drain([
    task.handle((_, { log }) => {
      for (let i = 1; i <= 2000; i++) log(String(i).padEnd(1000));
    }),
  ]);
  const lines = await all(followLog(handle));
  expect(lines.length).toBeLessThan(256);
  expect(lines[0].dropped + lines.length).toBe(2000);
  expect(lines.at(-1)?.text.trim()).toBe("2000");
});

test("captureConsole gives each task only its own output", async ({ client }) => {
  const both = gate();
  let started = 0;
  const handler = task.handle(async (name) => {
    console.log("for %s", name);
    if (++started === 2) both.open();
    await both;
    console.error(name);
  });
  work(client, { handlers: [handler], captureConsole: true, concurrency: 2 });
  const logged = async (name: string) => {
    const lines = await all(followLog(await client.add(task, name, { keepCompleted: "1h" })));
    return lines.map(({ level, text }) => `${level} ${text}`).join();
  };
  expect(await Promise.all(["a", "b"].map(logged))).toEqual(["info for a,error a", "info for b,error b"]);
});

test("captureConsole keeps each line once after a library has replaced a method of the console", async ({ client }) => {
  const { info } = console;
  onTestFinished(() => void (console.info = info));
  const printed: unknown[] = [];
  work(client, { handlers: [task.handle((line) => console.info(line))], captureConsole: true });
  const logged = async (line: string) =>
    (await all(followLog(await client.add(task, line, { keepCompleted: "1h" })))).map(({ text }) => text);
  expect(await logged("before")).toEqual(["before"]);
  console.info = (line) => printed.push(line);
  expect([await logged("after"), printed]).toEqual([["after"], ["after"]]);
});
