import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { createGunzip } from "node:zlib";
import { defineTask, RetryAfter } from "@switchyard/sdk";
import { expect, onTestFinished } from "vitest";
import { exec, file, gate, test, work } from "./helpers.js";
import { background, SDK } from "./snippets.js";

const task = defineTask({ kind: "task", maxAttempts: 1 });

test("a crash costs only the culprit an attempt, and its error has the exception", async ({ client }) => {
  const [bad, ...healthy] = await client.addMany(["bad", "healthy", "healthy"].map((input) => task.prepare(input)));
  work(client, { handlers: [task.handle(() => {})], isolation: "process", entry: file("programs/crashing.js") });
  expect(await Promise.all(healthy.map((handle) => handle.result()))).toEqual([1, 1]);
  await expect(bad.result()).rejects.toMatchObject({
    type: "WorkerCrashed",
    message: expect.stringContaining("missing.csv"),
    details: { code: "ENOENT" },
  });
});

test("a timeout does not count while a neighbour blocks the event loop", async ({ client }) => {
  const [bad, healthy] = await client.addMany(["bad", "healthy"].map((input) => task.prepare(input)));
  work(client, {
    handlers: [defineTask({ kind: "task", timeout: "4s" }).handle(() => {})],
    isolation: "process",
    killAfter: "1s",
    entry: file("programs/blocking.js"),
  });
  expect(await healthy.result()).toBe(1);
  await expect(bad.result()).rejects.toMatchObject({ type: "Timeout" });
});

/** Collects the error type, the kind and the task ID of each event. */
async function startSentry(): Promise<{ events: unknown[]; dsn: string }> {
  const events: unknown[] = [];
  const sentry = createServer(async (request, response) => {
    const body = await text(request.headers["content-encoding"] ? request.pipe(createGunzip()) : request);
    for (const { exception, tags } of body
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line))) {
      if (exception) events.push([exception.values[0].type, tags?.["task.kind"], tags?.["task.id"]]);
    }
    response.end();
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void sentry.close());
  await once(sentry, "listening");
  return { events, dsn: `http://key@127.0.0.1:${(sentry.address() as AddressInfo).port}/1` };
}

test.for([
  ["process", "dies", "WorkerCrashed"],
  ["none", "forgets", "SyntaxError"],
])(
  "Sentry gets an exception, a timeout and a crash, with isolation %s",
  { timeout: 180_000 },
  async ([isolation, crash, crashType], { yard, client }) => {
    const { events, dsn } = await startSentry();
    const env = { ...yard.env, SENTRY_DSN: dsn };
    background({ cwd: SDK, env }, process.execPath, file("programs/sentry.js"), isolation);
    for (const [how, type] of [
      ["throws", "RangeError"],
      ["throws", "RangeError"],
      ["hangs", "Timeout"],
      [crash, crashType],
    ]) {
      const { id } = await client.add(task, how, { timeout: how === "hangs" ? 500 : "1h" });
      await expect.poll(() => events.at(-1), { timeout: 120_000 }).toEqual([type, "task", id]);
    }
    expect(events).toHaveLength(4);
  },
);

test("Sentry gets only a timeout for a handler that runs on until its last attempt", async ({ yard, client }) => {
  const { events, dsn } = await startSentry();
  const env = { ...yard.env, SENTRY_DSN: dsn };
  const stop = background({ cwd: SDK, env }, process.execPath, file("programs/sentry.js"), "none");
  const handle = await client.add(defineTask({ kind: "late" }), null, {
    timeout: "2s",
    maxAttempts: 2,
    retry: { initial: 1 },
  });
  await handle.result();
  await stop();
  expect(events).toEqual([["Timeout", "late", handle.id]]);
});

test.for([
  { type: "Timeout", options: { timeout: "2s" }, readable: true },
  { type: "WorkerCrashed", options: { timeout: "1h", leaseTime: "2s" }, readable: true },
  { type: "WorkerCrashed", options: { leaseTime: "2s" }, readable: false },
  { type: "AttemptLost", options: { timeout: "2s" }, readable: false },
] as const)(
  "Sentry gets $type for another worker's lost attempt with $options",
  async ({ type, options, readable }, { yard, client }) => {
    const server = `http://${yard.env.SWITCHYARD_ADDRESS!.replace("http://", "")}`;
    const proxy = createServer((incoming, response) => {
      const { method, url = "", headers } = incoming;
      if (!readable && method === "GET" && url.includes("/tasks/")) return void response.writeHead(403).end();
      const outgoing = request(server + url, { method, headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
      );
      incoming.pipe(outgoing).on("error", () => response.destroy());
    }).listen(0, "127.0.0.1");
    onTestFinished(() => void proxy.close());
    await once(proxy, "listening");

    const { events, dsn } = await startSentry();
    const handle = await client.add(defineTask({ kind: "late" }), "dies", {
      ...options,
      maxAttempts: 2,
      retry: { initial: 1 },
    });
    const args = [file("programs/sentry.js"), "none"];
    const env = { ...yard.env, SENTRY_DSN: dsn };
    await expect(exec(process.execPath, args, { env })).rejects.toMatchObject({ signal: "SIGKILL" });
    const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const stop = background({ cwd: SDK, env: { ...env, SWITCHYARD_ADDRESS: address } }, process.execPath, ...args);
    await handle.result();
    await stop();
    expect(events).toEqual([[type, "late", handle.id]]);
  },
);

test("hooks and middleware see the outcome that is stored", async ({ client }) => {
  const [completed, failed, seen] = [gate<unknown>(), gate<unknown>(), gate<unknown>()];
  const worker = work(client, {
    handlers: [task.handle((input) => (input === "late" ? failed : 7))],
    killAfter: 0,
    middleware: [(_, next) => next().catch(seen.open)],
    onCompleted: (attempt) => (completed.open(attempt), Promise.reject(new Error("a bug in the hook"))),
    onFailed: failed.open,
  });
  await client.addMany([task.prepare("fine"), task.prepare("late", { timeout: 300 })]);
  expect(await completed).toMatchObject({ input: "fine", result: 7 });
  expect(await failed).toMatchObject({ input: "late", dead: true, error: { type: "Timeout" } });
  expect(await seen).toMatchObject({ code: "timeout" });
  expect(worker.alive).toBe(true);
  await worker.stop();
  await expect.poll(() => worker.alive).toBe(false);
});

test("an error keeps its code, its status and its inner errors", async ({ yard, client }) => {
  const refused = Object.assign(new Error("refused by ::1"), { code: "ECONNREFUSED" });
  const thrown = [new AggregateError([refused, new Error("second")]), new Response("", { status: 502 })];
  refused.cause = thrown[0];
  await client.addMany(thrown.map(() => task.prepare()));
  expect(await yard.drain([task.handle(() => Promise.reject(thrown.shift()))], { allowDead: true })).toMatchObject([
    {
      error: { message: "refused by ::1", details: { code: "ECONNREFUSED" }, stack: expect.stringContaining("second") },
    },
    { error: { type: "Response", message: "HTTP 502", details: { status: 502 } } },
  ]);
});

test("a delay can be the header Retry-After", () => {
  expect(["30", 30, "30s", "Sun, 06 Nov 1994 08:49:37 GMT"].map((delay) => new RetryAfter(delay).delay)).toEqual([
    30_000, 30, 30_000, 0,
  ]);
  expect(new RetryAfter(new Date(Date.now() + 864e5).toUTCString()).delay / 864e5).toBeCloseTo(1, 1);
  expect(() => new RetryAfter("soon")).toThrow('got "soon"');
});

test("each handler starts in the context of run(), whatever another has entered", async ({ client }) => {
  const tenant = new AsyncLocalStorage<unknown>();
  const handles = await client.addMany(Array.from({ length: 20 }, (_, n) => task.prepare(n)));
  const handler = task.handle((n) => [tenant.getStore(), tenant.enterWith(n)][0]);
  tenant.run("root", () => work(client, { handlers: [handler] }));
  expect(new Set(await Promise.all(handles.map((handle) => handle.result())))).toEqual(new Set(["root"]));
});

test("a suspect that crashes its worker alone is named, and the next one survives", async ({ yard, client }) => {
  const [bad, healthy] = await client.addMany(
    ["bad", "healthy"].map((input, i) => task.prepare(input, { maxAttempts: 2, priority: i + 1 })),
  );
  const poll = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"maxTasks":2,"isolates":true}',
  };
  await (await fetch(`http://${yard.address}/v1/namespaces/default/queues/default/tasks:poll`, poll)).text();
  const expire = () => yard.advance("1h").then(() => yard.advance("1h"));
  await expire();
  await expect(exec(process.execPath, [file("programs/unisolated.js")], { env: yard.env })).rejects.toThrow(
    "forgotten",
  );
  await expire();
  work(client, { handlers: [task.handle(() => 7)] });
  expect(await healthy.result()).toBe(7);
  // On a busy machine, the process can end before its report is sent.
  expect((await bad.info()).error?.message).toMatch(/alone/);
});
