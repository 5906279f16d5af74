import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, defineTask, InvalidInput } from "@switchyard/sdk";
import { startTestServer } from "@switchyard/sdk/testing";
import {
  type Codec,
  encryption,
  KeyDestroyed,
  keyDirectory,
  valueCodecs,
  type ValueInfo,
} from "@switchyard/sdk/values";
import { expect, test } from "vitest";

const SHARED = `shared:${"A".repeat(43)}=`;
const OWN = `own:${"E".repeat(43)}=`;
const echo = defineTask({ kind: "echo" });
const flow = defineTask({ kind: "flow" });
const echoing = echo.handle((input) => input);

test("a codec learns the task of each value", async () => {
  const heard: ValueInfo[] = [];
  const listener: Codec = {
    name: "listener",
    encodeFor: (_, info) => void heard.push(info),
    encode: () => expect.unreachable(),
    decode: () => expect.unreachable(),
  };
  await using yard = await startTestServer({ values: valueCodecs(listener) });
  const handle = await yard.client.add(flow, 1, { key: "k", fairnessKey: "acme", headers: { plan: "pro" } });
  await handle.signal("go", 1);
  await handle.send("note", 1);
  const flowing = flow.handle(async (_, job) => {
    await job.steps.receive("go");
    await job.saveCheckpoint(1);
    await job.steps.add("child", echo.prepare(1));
    return job.steps.run("step", () => 1);
  });
  await yard.drain([flowing, echoing]);
  const own = heard.filter(({ kind }) => kind === "flow");
  expect(own.map(({ role }) => role)).toEqual(["payload", "signal", "message", "checkpoint", "step", "result"]);
  const task = { namespace: "default", queue: "default", id: handle.id, key: "k", fairnessKey: "acme" };
  for (const info of own) expect(info).toMatchObject({ ...task, headers: { plan: "pro" } });
  expect(heard.find(({ kind }) => kind === "echo")?.parent?.id).toBe(handle.id);
});

test("a header can name the tenant whose kept values are destroyed", async () => {
  const keys = new Map([["acme", OWN]]);
  const tenants = {
    keys: (name: string) => keys.get(name),
    of: (info: ValueInfo) => info.headers.tenant,
    cacheTime: 0,
  };
  await using yard = await startTestServer({ values: valueCodecs(encryption(SHARED, { tenants })) });
  const own = await yard.client.add(echo, "own", { headers: { tenant: "acme" } });
  const shared = await yard.client.add(echo, "shared");
  await yard.drain([echoing]);
  keys.set("acme", "destroyed");
  await expect(own.result()).rejects.toThrow(KeyDestroyed);
  expect(await shared.result()).toBe("shared");
  await expect(yard.client.add(echo, 1, { headers: { tenant: "globex" } })).rejects.toThrow(/globex/);
});

test("callers share one call for a tenant's keys", async () => {
  let calls = 0;
  const keys = async () => (calls++, OWN);
  await using yard = await startTestServer({ values: valueCodecs(encryption(SHARED, { tenants: { keys } })) });
  await Promise.all([1, 2, 3].map((n) => yard.client.add(echo, n, { fairnessKey: "acme" })));
  await yard.drain([echoing]);
  expect(calls).toBe(1);
});

test("a key file in UTF-16 is read", async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "keys-"));
  writeFileSync(join(directory.path, "acme"), `\ufeff${OWN}\r\n`, "utf16le");
  const tenants = { keys: keyDirectory(directory.path) };
  await using yard = await startTestServer({ values: valueCodecs(encryption(SHARED, { tenants })) });
  const producer = new Client({ values: valueCodecs(encryption(SHARED, { tenants: { keys: () => OWN } })) });
  const handle = await producer.add(echo, "hello", { fairnessKey: "acme" });
  await yard.drain([echoing]);
  expect(await handle.result()).toBe("hello");
});

test.for([1, 2] as const)("version %i reads the other one", async (version) => {
  await using yard = await startTestServer({ values: valueCodecs(encryption(SHARED, { version, refusePlain: true })) });
  const values = valueCodecs(encryption(SHARED, { version: version === 1 ? 2 : 1, refusePlain: true }));
  const handle = await new Client({ values }).add(echo, "hello");
  await yard.drain([echoing]);
  expect(await handle.result()).toBe("hello");
});

test("options that cannot work are refused", () => {
  const wrong = [{ version: 3 }, { tenants: "directory" }, { tenants: {} }, { version: 1, tenants: { keys() {} } }];
  for (const options of wrong) expect(() => encryption(SHARED, options as never)).toThrow(InvalidInput);
});
