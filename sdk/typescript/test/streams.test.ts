import { Client, defineTask, InvalidInput, type Stream } from "@switchyard/sdk";
import { followStream } from "@switchyard/sdk/steps";
import { expect } from "vitest";
import { all, gate, test, work } from "./helpers.js";

const task = defineTask({ kind: "task" });

test("a stream is followed while its task runs, and keeps the order of writes that nobody awaits", async ({
  client,
}) => {
  const seen = gate();
  const handler = task.handle(async (_, { stream }) => {
    await stream("answer").write("first");
    await seen;
    for (let i = 0; i < 100; i++) void stream("answer").write([i, "x".repeat(60_000)]);
  });
  work(client, { handlers: [handler] });
  const handle = await client.add(task);
  const entries = followStream<[number]>(handle, "answer");
  expect((await entries.next()).value).toMatchObject({ number: 1, value: "first", restarted: false, dropped: 0 });
  seen.open();
  await handle.result();
  const rest = await all(entries);
  const dropped = rest[0]?.dropped ?? 0;
  expect(dropped).toBeGreaterThan(0);
  expect(rest.map(({ value }) => value[0])).toEqual([...Array(100).keys()].slice(dropped));
});

test("misuse of a stream throws", async ({ yard, client }) => {
  let kept: Stream | undefined;
  const handler = task.handle((_, { stream }) => {
    kept = stream("answer");
    expect(() => kept?.write(undefined)).toThrow(InvalidInput);
    expect(() => stream("a\nb")).toThrow(InvalidInput);
  });
  await client.add(task);
  await yard.drain([handler]);
  expect(() => kept?.write("late")).toThrow("has returned");
  expect(() => new Client({ encodeLogsAndErrors: true })).toThrow("needs values");
});
