// The retry budget and backup requests, on a fake clock.
import { Client, defineTask } from "@switchyard/sdk";
import { afterEach, beforeEach, expect, test, vi } from "vitest";

const CALLERS = 200;
/** A call without a budget tries at 0, 0, 40, 120 … 2520, 4520, 6520 and 8520 ms. */
const USUAL_TRIES = 11;

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  vi.spyOn(Math, "random").mockReturnValue(1);
});
afterEach(() => void vi.useRealTimers().restoreAllMocks());

async function storm(reason: string, lasts: number, call = ":pause") {
  const start = performance.now();
  let tries = 0;
  const fetch = async () => {
    tries++;
    return performance.now() < start + lasts ? Response.json({ reason }, { status: 429 }) : Response.json({});
  };
  const { transport } = new Client({ fetch }).connection;
  const ends: number[] = [];
  const calls = Array.from({ length: CALLERS }, () =>
    transport.request("POST", transport.path("q", call)).finally(() => ends.push(performance.now() - start)),
  );
  const settled = Promise.allSettled(calls);
  await vi.advanceTimersByTimeAsync(10_000);
  const failed = (await settled).filter(({ status }) => status === "rejected").length;
  return { tries, failed, first: ends[0], last: ends.at(-1) };
}

test("an overloaded server gets few retries, and no call fails sooner", async () => {
  const { tries, first } = await storm("OVERLOADED", Infinity);
  expect(tries).toBeLessThan(2 * CALLERS + 100);
  expect(first).toBe(8520);
});

test("each call gets its last try", async () => {
  expect(await storm("OVERLOADED", 8500)).toMatchObject({ failed: 0 });
});

test("a brief overload delays calls only briefly", async () => {
  expect(await storm("OVERLOADED", 1)).toMatchObject({ failed: 0, last: 1240 });
});

test("leases and failover do not wait for the budget", async () => {
  const tries = CALLERS * USUAL_TRIES;
  expect(await storm("OVERLOADED", Infinity, "/tasks:extend")).toMatchObject({ tries });
  expect(await storm("NOT_READY", Infinity)).toMatchObject({ tries });
});

/** Returns a client whose server takes 9 s for its first request, and refuses the others. */
function slow() {
  const sent: string[] = [];
  const fetch = async (url: unknown, init?: RequestInit) => {
    if (sent.push(String(url)) > 1) return Response.json({ reason: "OVERLOADED" }, { status: 429 });
    await new Promise((resolve) => setTimeout(resolve, 9000));
    init?.signal?.throwIfAborted();
    return Response.json({ results: [{ id: "first" }] });
  };
  return { sent, client: new Client({ fetch }) };
}

test("a slow request outlasts its refused backups", async () => {
  const { sent, client } = slow();
  const added = client.add(defineTask({ kind: "task" }));
  await vi.advanceTimersByTimeAsync(9000);
  expect(await added).toMatchObject({ id: "first" });
  expect(sent).toHaveLength(5);
});

test("a call that is not idempotent gets no backup", async () => {
  const { sent, client } = slow();
  const paused = client.queues.pause("q");
  await vi.advanceTimersByTimeAsync(9000);
  await paused;
  expect(sent).toHaveLength(1);
});
