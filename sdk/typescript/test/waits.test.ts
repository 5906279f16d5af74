// Waits that run together, and what a replay sees of them.
import { setTimeout as pause } from "node:timers/promises";
import { Client, defineTask, NotRetryable, RetryAfter, Snooze } from "@switchyard/sdk";
import { followLog, listSteps, StepFailed, type WorkflowSteps } from "@switchyard/sdk/steps";
import type { TestServer } from "@switchyard/sdk/testing";
import { describe, expect, vi } from "vitest";
import { z } from "zod";
import { all, gate, quiet, test, work } from "./helpers.js";

const flow = defineTask({ kind: "flow", maxAttempts: 1 });
const echo = defineTask({ kind: "echo" });
const using = (run: (steps: WorkflowSteps) => unknown) => [
  flow.handle((_, { steps }) => run(steps)),
  echo.handle((input) => input),
];
const still = { skipDelays: false };

/** Returns a client, and the records in each of its requests. */
function spying({ address }: TestServer) {
  const requests: Record<string, unknown>[][] = [];
  const client = new Client({
    address,
    fetch(url, init) {
      if (String(url).endsWith(":record")) requests.push(JSON.parse(init!.body as string).records);
      return fetch(url, init);
    },
  });
  return { client, requests };
}

describe("order", () => {
  test("a slow schema does not change the winner", async ({ yard, client }) => {
    const slow = z.string().refine(() => pause(20, true));
    const handlers = using(({ receive }) => Promise.race([receive("second"), receive("first", slow)]));
    const handle = await client.add(flow);
    await yard.drain(handlers);
    for (const name of ["first", "second"]) await handle.signal(name, name);
    await yard.drain(handlers);
    expect(await handle.result()).toBe("first");
  });

  test("a wait ends while a function is running", async ({ yard, client }) => {
    const done = gate();
    const handle = await client.add(flow);
    await yard.drain(
      using(({ run, sleep }) => Promise.all([run("a", () => done), sleep("b", 50).then(done.open)]).then(() => {})),
    );
    expect((await handle.info()).state).toBe("completed");
  });

  test("a replay goes on without a step that was removed", async ({ yard, client }) => {
    const handle = await client.add(flow);
    await yard.drain(using(({ run, receive }) => run("removed", () => 1).then(() => receive("go"))));
    await handle.signal("go", 2);
    await yard.drain(using(({ receive }) => receive("go")));
    expect(await handle.result()).toBe(2);
  });

  test("children are matched by their input, and changed ones by position with a warning", async ({ client }) => {
    const lists = [
      [{ a: 1, b: 2 }, "old", "same"],
      ["same", { b: 2, a: 1 }, "new"],
    ];
    const warn = vi.fn();
    const handlers = using(async ({ gather, receive }) => {
      const children = lists[0].map((input) => echo.prepare(input));
      return Promise.all([gather("all", children), receive("go")]);
    });
    work(client, { handlers, logger: { ...quiet, warn } });
    const handle = await client.add(flow);
    await expect.poll(async () => (await handle.info()).raw.run).toMatchObject({ waits: 1, waiting: { name: "go" } });
    expect(warn).not.toHaveBeenCalled();
    lists.shift();
    await handle.signal("go");
    expect(await handle.result()).toEqual([["same", { a: 1, b: 2 }, "old"], null]);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('step "all"'));
  });
});

describe("work outside of steps", () => {
  test("a wait suspends the task only once it is awaited", async ({ yard, client }) => {
    const handle = await client.add(flow);
    const handlers = using(async ({ run, receive }) => {
      const answer = receive("answer");
      while (!(await listSteps(handle)).length);
      await run("ask", () => handle.signal("answer", 1));
      return answer;
    });
    expect(await yard.drain(handlers)).toMatchObject([{ result: 1 }]);
  });

  test("the loser of a race does not suspend the task", async ({ yard, client }) => {
    await client.add(flow);
    const handlers = using(async ({ sleep, receive }) => {
      await Promise.race([receive("never").then(String), sleep("now", 0).then(String)]);
      return pause(50, "done");
    });
    expect(await yard.drain(handlers)).toMatchObject([{ result: "done" }]);
  });

  test("a busy branch takes back the suspension", async ({ client }) => {
    const fetched = gate();
    const handle = await client.add(flow);
    const handlers = using(({ run, receive }) =>
      Promise.all([receive("answer"), fetched.then(() => run("ask", () => handle.signal("answer", 1).then(() => 2)))]),
    );
    work(client, { handlers });
    await expect.poll(async () => (await handle.info()).state).toBe("held");
    fetched.open();
    expect(await handle.result()).toEqual([1, 2]);
  });

  test("so does a handler that returns although a forgotten branch waits", async ({ yard, client }) => {
    const suspended = gate();
    const fetched = suspended.then(() => pause(1));
    const handle = await client.add(flow);
    await yard.drain(
      using(({ receive }) => {
        receive("never").catch(() => suspended.open());
        return fetched.then(() => "done");
      }),
    );
    expect((await handle.info()).result).toBe("done");
  });

  test("a snooze beside an open wait is no suspension", async ({ yard, client }) => {
    const handle = await client.add(flow);
    const snooze = () => Promise.reject(new Snooze("1h"));
    await yard.drain(
      using(({ run, receive }) => Promise.all([receive("go"), run("a", snooze)])),
      still,
    );
    expect((await handle.info()).state).toBe("delayed");
  });
});

describe("a step with attempts of its own", () => {
  test("the handler sees only the last failure, and the log tells the attempts apart", async ({ yard, client }) => {
    const handle = await client.add(flow);
    const handler = flow.handle(async (_, { steps, log }) => {
      const charge = ({ attempt }: { attempt: number }) => {
        log(attempt);
        throw new RangeError("away");
      };
      try {
        return await steps.run("charge", charge, { maxAttempts: 3, retry: { initial: "1m" } });
      } catch (error) {
        if (!(error instanceof StepFailed)) throw error;
        return steps.run("refund", () => error.type);
      }
    });
    const attempts = await yard.drain([handler]);
    expect(attempts).toMatchObject([{ suspendedAt: "charge" }, { suspendedAt: "charge" }, { result: "RangeError" }]);
    expect(await all(followLog(handle))).toMatchObject(
      [1, 2, 3].map((n) => ({ text: `${n}`, stepAttempt: n, run: n })),
    );
  });

  test("its timeout aborts its signal, and does not wait for the function", async ({ yard, client }) => {
    const signals: AbortSignal[] = [];
    const handle = await client.add(flow, {}, { maxAttempts: 2 });
    const handlers = using(({ run }) =>
      run("a", ({ signal }) => new Promise(() => signals.push(signal)), { timeout: 5 }),
    );
    await yard.drain(handlers, { allowDead: true });
    await expect(handle.result()).rejects.toMatchObject({ type: "Timeout" });
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true]);
  });

  test("RetryAfter sets its pause", async ({ yard, client }) => {
    const action = vi.fn().mockRejectedValueOnce(new RetryAfter("3h")).mockReturnValue(1);
    const handlers = using(({ run }) => run("a", z.number(), action, { maxAttempts: 2 }));
    await client.add(flow);
    await yard.drain(handlers, still);
    await yard.advance("2h");
    expect(await yard.drain(handlers, still)).toEqual([]);
    await yard.advance("1h");
    expect(await yard.drain(handlers, still)).toMatchObject([{ result: 1 }]);
  });
});

test("the server learns of an effect that could not be recorded", async ({ yard, client }) => {
  const handle = await client.add(flow);
  await yard.drain(
    using(({ run }) => run("a", () => new Map())),
    { allowDead: true },
  );
  expect((await handle.info()).raw.run?.unrecordedStep).toBe("a");
});

describe("requests", () => {
  test.override({ takeOver: false });

  test("a step and a lone wait take one each, and a compensation is announced", async ({ yard }) => {
    const { client, requests } = spying(yard);
    const handlers = using(async ({ run, receive }) => {
      await run("ship", () => Promise.reject(new NotRetryable())).catch(() => run("refund", () => 1));
      await run("mail", () => 1);
      await receive("go");
    });
    work(client, { handlers });
    const handle = await client.add(flow);
    await expect.poll(async () => (await handle.info()).state).toBe("held");
    expect(requests).toMatchObject([
      [{ name: "ship" }],
      [{ afterFailure: true }],
      [{ name: "refund" }],
      [{ name: "mail" }],
      [{ name: "go", suspendAfter: 3 }],
    ]);
  });

  test("2,000 sleeps share a few, in their order", async ({ yard }) => {
    const { client, requests } = spying(yard);
    const names = Array.from({ length: 2000 }, (_, i) => `${i}`);
    work(client, {
      handlers: using(({ sleep }) => Promise.all(names.map((name) => sleep(name, "1h").then(() => name)))),
    });
    const handle = await client.add(flow);
    await expect.poll(async () => (await handle.info()).state).toBe("held");
    await yard.advance("2h");
    expect(await handle.result()).toEqual(names);
    expect([...new Set(requests.flat().flatMap(({ name }) => name ?? []))]).toEqual(names);
    expect(requests.length).toBeLessThan(10);
  });
});
