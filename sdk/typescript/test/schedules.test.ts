import { type Client, defineTask } from "@switchyard/sdk";
import { expect } from "vitest";
import { z } from "zod";
import { all, test, work } from "./helpers.js";

const digest = defineTask({ queue: "reports", kind: "digest", input: z.object({ days: z.number() }), priority: 2 });
const handlers = [digest.handle(({ days }) => days)];
const hourly = (name: string) => digest.schedule(name, { days: 7 }, { every: "1h" });
const names = async (client: Client) => (await all(client.schedules.list())).map(({ name }) => name).sort();

test("a schedule adds its task when it is due, unless it is paused", async ({ yard, client }) => {
  await client.schedules.put(
    digest.schedule("s", { days: 7 }, { every: "1h", task: { headers: { a: "b" }, maxAttempts: 2 } }),
  );
  expect(await yard.drain(handlers)).toEqual([]);
  await yard.advance("61m");
  expect(await yard.drain(handlers)).toMatchObject([{ result: 7, job: { maxAttempts: 2, headers: { a: "b" } } }]);
  await client.schedules.pause("reports", "s");
  await yard.advance("1h");
  expect(await yard.drain(handlers)).toEqual([]);
  await client.schedules.resume("reports", "s");
  await yard.advance("1h");
  expect(await yard.drain(handlers)).toHaveLength(1);
});

test("each option reaches the server", async ({ client }) => {
  const same = { cron: "0 6 * * 1", timeZone: "Asia/Tokyo", maxMissed: 3 };
  const [startAt, endAt] = [new Date("2090-01-01"), new Date("2091-01-01")];
  const options = { ...same, startAt, endAt, jitter: "1m", grace: "2m", missed: "all", overlap: "allow" } as const;
  await client.schedules.put(digest.schedule("s", { days: 7 }, options));
  const [info] = await all(client.schedules.list("reports"));
  expect(info?.raw.spec).toMatchObject({
    ...{ ...same, startAt: "2090-01-01T00:00:00Z", endAt: "2091-01-01T00:00:00Z", jitter: "60s", grace: "120s" },
    ...{ missed: "MISSED_ALL", overlap: "OVERLAP_ALLOW", task: { kind: "digest", priority: 2 } },
  });
  expect(info?.nextFires[0]?.toISOString()).toMatch(/^2090-01-01T21:0/);
});

test("a schedule can be run now, and deleted", async ({ client }) => {
  await client.schedules.put(hourly("s"));
  work(client, { handlers });
  expect(await (await client.schedules.run("reports", "s")).result()).toBe(7);
  await client.schedules.delete("reports", "s");
  expect(await names(client)).toEqual([]);
});

test("the handle of a schedule's run finds a task with a key", async ({ client }) => {
  await client.queues.create("reports", { partitions: 8 });
  work(client, { handlers });
  for (const key of ["a", "b", "c", "d"]) {
    await client.schedules.put(digest.schedule(key, { days: 7 }, { every: "1h", task: { key } }));
    const handle = await client.schedules.run("reports", key);
    expect([handle.key, await handle.result()]).toEqual([key, 7]);
  }
});

test("a named worker prunes its schedules that are gone from the code, and no others", async ({ yard, client }) => {
  await client.schedules.put(hourly("old"), { owner: "shop" });
  await client.schedules.put(hourly("foreign"));
  const options = { handlers, name: "shop", schedules: [hourly("new")] };
  await expect
    .poll(
      async () => {
        // A worker prunes when it starts. The first time marks a schedule, and one after five minutes deletes it.
        work(client, options);
        await yard.advance("6m");
        return names(client);
      },
      { interval: 300 },
    )
    .toEqual(["foreign", "new"]);
});

test.for<[object, string]>([
  [{}, "needs either cron or every"],
  [{ cron: "* * * * *", every: "1h" }, "needs either cron or every"],
  [{ pattern: "* * * * *" }, "use cron"],
  ...["id", "delay", "runAt", "after", "batchSize", "memberOf", "stickyWorker"].map((name): [object, string] => [
    { every: "1h", task: { [name]: 1 } },
    `task: there is no option ${name}`,
  ]),
])("%j is refused", ([options, message]) => {
  expect(() => digest.schedule("s", { days: 7 }, options)).toThrow(message);
});

test("bad input and names that a URL would drop are refused", async ({ client }) => {
  const bad = digest.schedule("s", { days: "7" as never }, { every: "1h" });
  await expect(client.schedules.put(bad)).rejects.toThrow("the input of schedule s: days");
  await expect(client.schedules.delete("reports", "..")).rejects.toThrow("the name of a schedule");
});
