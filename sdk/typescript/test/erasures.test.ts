import { Client, defineTask, InvalidInput, ServerTooOld, WaitTimeout } from "@switchyard/sdk";
import { ErasureIncomplete, Erasures } from "@switchyard/sdk/erasures";
import { offload, valueCodecs } from "@switchyard/sdk/values";
import { expect } from "vitest";
import { all, test } from "./helpers.js";

test.override({ takeOver: false });

const mail = defineTask({ kind: "mail", queue: "mail" });

/** Returns the erasures of a client whose answers pass through a function. */
function through(address: string, change: (url: string, body: string) => Response): Erasures {
  const send: typeof fetch = async (url, request) => change(url as string, await (await fetch(url, request)).text());
  return new Erasures(new Client({ address, fetch: send, requestTimeout: 10_000 }));
}

test("an erasure takes one tenant, and is safe to repeat", async ({ client }) => {
  const erasures = new Erasures(client);
  await client.add(mail, 1, { fairnessKey: "acme" });
  await client.add(mail, 2, { fairnessKey: "acme", headers: { userId: "7" } });
  const other = await client.add(mail, 3, { fairnessKey: "globex" });

  const preview = await erasures.erase({ headers: { userId: "7" }, states: ["ready"] }, { dryRun: true });
  expect(preview).toMatchObject({ erased: 1, dryRun: true, state: "done" });
  const erasure = await erasures.erase({ fairnessKey: "acme" }, { erasureId: "ticket-1" });
  expect(erasure).toMatchObject({ erased: 2, cancelled: 2, related: 0, gaps: [{ reason: "outside" }] });
  const done = await erasures.wait("ticket-1");
  expect(done.state).toBe("done");
  expect((await other.info()).state).toBe("ready");

  expect(await erasures.erase({ fairnessKey: "acme" }, { erasureId: "ticket-1" })).toEqual(done);
  expect(await erasures.stop("ticket-1")).toEqual(done);
  expect((await all(erasures.list())).map(({ id }) => id)).toEqual(["ticket-1", preview.id]);
  await expect(erasures.wait("ticket-2")).rejects.toMatchObject({ reason: "OPERATION_NOT_FOUND" });
});

test("an erasure names the offloaded objects", async ({ yard }) => {
  const stored: string[] = [];
  const values = valueCodecs(offload({ put: (name) => void stored.push(name), get: () => undefined, above: 1000 }));
  const client = new Client({ address: yard.address, values });
  const handle = await client.add(mail, "x".repeat(5000));
  const erasures = new Erasures(client);
  const { id } = await erasures.erase({ ids: [handle.id] }, { wait: false });
  const names = await all(erasures.objects(id));
  expect(names).toHaveLength(1);
  expect(names).toEqual(stored);
});

test("nothing empty widens an erasure", async ({ client }) => {
  const erasures = new Erasures(client);
  const mistakes: object[] = [
    { fairnessKey: "" },
    { fairnessKey: undefined },
    { key: null },
    { tenant: "acme" },
    { dryRun: true },
    { ids: [] },
    { queues: [] },
    { headers: {} },
    { headers: { tenant: undefined } },
  ];
  for (const mistake of mistakes) {
    await expect(erasures.erase({ kinds: ["mail"], ...mistake })).rejects.toThrow(InvalidInput);
  }
  await expect(erasures.erase({ kinds: ["mail"] }, { dryRun: undefined })).rejects.toThrow(InvalidInput);
  await expect(erasures.erase({ queues: ["mail"], noChildren: false })).rejects.toThrow("needs ids");
  expect(await all(erasures.list())).toEqual([]);
});

// A real erasure is too quick to be stopped, or to outlast a wait.
test("a wait outlasts lost answers, and says why it has not seen the end", async ({ yard }) => {
  let calls = 0;
  const stopped = through(yard.address, (_, body) =>
    calls++ % 2 ? new Response(body.replace("STATE_DONE", "STATE_STOPPED")) : new Response("", { status: 502 }),
  );
  const { id } = await stopped.erase({ fairnessKey: "acme" }, { wait: false });
  await expect(stopped.wait(id)).rejects.toThrow(ErasureIncomplete);
  const endless = through(yard.address, (_, body) => new Response(body.replace("endedAt", "other")));
  await expect(endless.wait(id, { timeout: 0 })).rejects.toThrow(WaitTimeout);
});

test("an older server is named as such", async ({ yard }) => {
  const older = through(yard.address, (url, body) =>
    url.includes("eras")
      ? Response.json({ reason: "UNKNOWN_METHOD", message: "no such route" }, { status: 404 })
      : new Response(body.replace('"erasure"', '"other"')),
  );
  await expect(older.erase({ fairnessKey: "acme" })).rejects.toThrow(ServerTooOld);
  await expect(all(older.list())).rejects.toThrow("(erasure)");
});
