import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, defineTask } from "@switchyard/sdk";
import { startTestServer } from "@switchyard/sdk/testing";

const double = defineTask({ kind: "double" });

test("the test server works with node:test", async (t) => {
  const yard = await startTestServer();
  t.after(() => yard.close());
  const handle = await new Client().add(double, 21, { delay: "1h" });
  assert.equal(yard.added(double)[0].input, 21);
  await yard.drain([double.handle((n) => n * 2)]);
  assert.equal(await handle.result(), 42);
});

test("a server that is left open does not keep the process alive", async () => {
  const yard = await startTestServer();
  assert.equal((await yard.client.add(double, 1)).queue, "default");
});
