import { Client, defineTask } from "@switchyard/sdk";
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
