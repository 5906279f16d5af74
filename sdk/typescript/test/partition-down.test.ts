import { Client, defineTask, type Prepared } from "@switchyard/sdk";
import { expect, test } from "vitest";

const up = defineTask({ kind: "up" });
const down = defineTask({ kind: "down" });

/** Returns a client of a server that fails or holds each request with a task "down", until it is mended. */
function partlyDown(fault: string) {
  const mended = new AbortController();
  const held = new Promise((resolve) => mended.signal.addEventListener("abort", resolve));
  const send: typeof fetch = async (_, init) => {
    const { tasks } = JSON.parse(init?.body as string) as { tasks: { id: string; kind: string }[] };
    if (!mended.signal.aborted && tasks.some(({ kind }) => kind === "down")) {
      if (fault !== "silence") return Response.json({ reason: fault }, { status: 503 });
      await held;
    }
    return Response.json({ results: tasks.map(({ id }) => ({ id })) });
  };
  return {
    client: new Client({ address: "127.0.0.1:1", fetch: send, requestTimeout: 600_000 }),
    mend: () => mended.abort(),
  };
}

test.for(["OUTCOME_UNKNOWN", "silence"])("adds succeed while another partition answers with %s", async (fault) => {
  const { client, mend } = partlyDown(fault);
  const waiting: Promise<unknown>[] = [];
  let added = 0;
  for (let round = 0; round < 3; round++) {
    waiting.push(client.add(down).then(() => added++));
    await Promise.all([client.add(up), client.add(up)]);
  }
  expect(added).toBe(0);
  mend();
  await Promise.all(waiting);
  expect(added).toBe(3);
});

test("a damaged partition fails only its own adds", async () => {
  const { client } = partlyDown("STORAGE_FAILED");
  const outcomes = await Promise.allSettled([client.add(up), client.add(down), client.add(up)]);
  expect(outcomes.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
});

/** Returns a client of a server with item errors. `later` is the reason of the requests that have only tasks "down". */
function withItemErrors(later: string) {
  const sent: string[][] = [];
  // No retry fits into the timeout after this.
  const headers = { "retry-after": "3600" };
  const send: typeof fetch = async (_, init) => {
    const { tasks, itemErrors } = JSON.parse(init?.body as string) as { tasks: { kind: string }[]; itemErrors?: true };
    const kinds = tasks.map(({ kind }) => kind);
    sent.push(kinds);
    if (!kinds.includes("up")) return Response.json({ reason: later }, { status: 503, headers });
    if (kinds.includes("down") && !itemErrors) {
      return Response.json({ reason: "OUTCOME_UNKNOWN", metadata: { item_errors: "true" } }, { status: 503 });
    }
    return Response.json({ results: kinds.map((kind) => (kind === "up" ? {} : { error: { reason: "NO_MAJORITY" } })) });
  };
  const client = new Client({ address: "127.0.0.1:1", fetch: send, requestTimeout: 600_000 });
  const outcomes = async (tasks: Prepared[]): Promise<string[]> =>
    (await client.addMany(tasks).catch(({ results }) => results)).map(({ reason = "added" }) => reason);
  return { sent, outcomes };
}

test.for(["NO_MAJORITY", "OVERLOADED", "UNAUTHENTICATED"])(
  "each task of a batch has the outcome of its partition, although the last try gets %s",
  async (later) => {
    const { sent, outcomes } = withItemErrors(later);
    expect(await outcomes([up.prepare(), down.prepare()])).toEqual(["added", "NO_MAJORITY"]);
    expect(sent).toEqual([["up", "down"], ["up", "down"], ["down"]]);
  },
);

test("later requests go on, without the tasks that must follow an unavailable one", async () => {
  const { outcomes } = withItemErrors("NO_MAJORITY");
  const lost = down.prepare({}, { key: "a" });
  const sameKey = up.prepare({}, { key: "a" });
  const rest = [sameKey, up.prepare({}, { after: [sameKey] }), up.prepare(), up.prepare({}, { queue: "b", key: "a" })];
  const all = await outcomes([...Array.from({ length: 999 }, () => up.prepare()), lost, ...rest]);
  expect(all.slice(998)).toEqual(["added", "NO_MAJORITY", "NO_MAJORITY", "NO_MAJORITY", "added", "added"]);
});

test("a batch gives up when several requests in a row have added nothing", async () => {
  const { sent, outcomes } = withItemErrors("NO_MAJORITY");
  expect(await outcomes([..."abcde"].map((queue) => down.prepare({}, { queue })))).toHaveLength(5);
  expect(sent).toHaveLength(3);
});
