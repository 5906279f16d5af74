// The retry budget and backup requests, on a fake clock.
import { Client, defineTask, ServerError, Unavailable } from "@switchyard/sdk";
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
  // @ts-expect-error The declarations leave out what is internal.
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

test("the tasks of a shared add are sent apart within the budget", async () => {
  const seconds = Array<number>(10).fill(0);
  const start = performance.now();
  const fetch = async () => {
    seconds[Math.floor((performance.now() - start) / 1000)]++;
    return Response.json({ reason: "OVERLOADED" }, { status: 429 });
  };
  const client = new Client({ fetch });
  const task = defineTask({ kind: "task" });
  const adds = Promise.allSettled(Array.from({ length: 60 }, () => client.add(task)));
  await vi.advanceTimersByTimeAsync(30_000);
  await adds;
  expect(Math.max(...seconds.slice(2, 8))).toBeLessThanOrEqual(12);
});

test.for([
  ["NOT_READY", "ECONNREFUSED", "UNAVAILABLE", "UNAVAILABLE"],
  ["NO_MAJORITY", "ECONNREFUSED", "UNAVAILABLE", "NO_MAJORITY"],
  ["ECONNREFUSED", "NOT_READY", "NOT_READY", "UNAVAILABLE"],
  ["ECONNRESET", "NOT_READY", "OUTCOME_UNKNOWN", "UNAVAILABLE"],
  ["NO_MAJORITY", "NOT_READY", "NO_MAJORITY", "NO_MAJORITY"],
])("an error tells of %s and then %s", async ([first, later, ofPause, ofAdd]) => {
  const failure = async (call: (client: Client) => Promise<unknown>) => {
    let tries = 0;
    const fetch = async () => {
      const code = tries++ ? later : first;
      if (code.startsWith("ECONN")) throw Object.assign(new Error(code), { code });
      return Response.json({ reason: code, message: "no master" }, { status: 503 });
    };
    const failed = call(new Client({ fetch })).catch((error: unknown) => error);
    await vi.advanceTimersByTimeAsync(10_000);
    const error = (await failed) as ServerError;
    expect(error).toBeInstanceOf(ServerError);
    expect(error instanceof Unavailable).toBe(error.reason === "UNAVAILABLE");
    expect(error.message).toMatch(/^no master \((NOT_READY|NO_MAJORITY)\)/);
    expect(error.message).not.toContain("SWITCHYARD_ADDRESS");
    return error.reason;
  };
  expect(await failure((client) => client.queues.pause("q"))).toBe(ofPause);
  expect(await failure((client) => client.add(defineTask({ kind: "task" })))).toBe(ofAdd);
});

test("a refusal does not hide a backup request", async () => {
  let tries = 0;
  const fetch = async () => {
    const pause = [2500, 60_000][tries++];
    if (pause) await new Promise((resolve) => setTimeout(resolve, pause));
    return Response.json({ reason: "NOT_READY" }, { status: 503 });
  };
  const failed = new Client({ fetch }).add(defineTask({ kind: "task" })).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(15_000);
  expect(await failed).toMatchObject({ reason: "OUTCOME_UNKNOWN" });
});

test("a refusal does not hide a task that was sent apart", async () => {
  const lost = new Set<string>();
  const fetch = async (_: unknown, init?: RequestInit) => {
    const { tasks } = JSON.parse(init?.body as string) as { tasks: { id: string }[] };
    if (tasks.length > 1) return Response.json({ reason: "NOT_READY" }, { status: 503 });
    lost.add(tasks[0].id);
    throw Object.assign(new Error("reset"), { code: "ECONNRESET" });
  };
  const client = new Client({ fetch });
  const task = defineTask({ kind: "task" });
  const adds = Array.from({ length: 20 }, () => client.add(task).catch((error: unknown) => error as ServerError));
  await vi.advanceTimersByTimeAsync(30_000);
  expect(lost.size).toBe(20);
  for (const error of await Promise.all(adds)) expect(error).not.toMatchObject({ reason: "NOT_READY" });
});
