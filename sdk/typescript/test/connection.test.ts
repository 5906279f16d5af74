import { AsyncLocalStorage } from "node:async_hooks";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, type ClientOptions, defineTask, ResultUnavailable, Unavailable } from "@switchyard/sdk";
import type { TestServer } from "@switchyard/sdk/testing";
import { afterEach, describe, expect, onTestFinished, vi } from "vitest";
import { exec, test, work } from "./helpers.js";

test.override({ takeOver: false });
afterEach(() => void vi.unstubAllEnvs().unstubAllGlobals());

const task = defineTask({ kind: "task" });
const echo = task.handle((input) => input);

/** Keeps a slow machine from making a shared request slow, whose adds would then be sent apart too. */
function stopTimers() {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
}

describe("settings", () => {
  test("they come from the environment on first use, unless an option is given", async ({ yard }) => {
    const clients = [new Client(), new Client({ namespace: "default" })] as const;
    await exec("switchyard", ["namespace", "create", "shop"], { env: yard.env });
    vi.stubEnv("SWITCHYARD_ADDRESS", yard.address).stubEnv("SWITCHYARD_NAMESPACE", "shop");
    const infos = await Promise.all(clients.map(async (client) => (await client.add(task)).info()));
    expect(infos.map(({ raw }) => raw.namespace)).toEqual(["shop", "default"]);
  });

  test.for<[ClientOptions, string]>([
    [{ address: "ftp://127.0.0.1" }, "is not HOST:PORT"],
    [{ address: "http://me:secret@127.0.0.1" }, 'the address "127.0.0.1" is not'],
    [{ address: [] }, "address: name at least one"],
    [{ namespace: "a/b" }, "namespace: expected a name"],
    [{ address: "http://127.0.0.1", ca: "ca.pem" }, "use https://"],
    [{ connection: {} } as never, "use address"],
  ])("%j is refused", async ([options, message]) => {
    const fetch = () => expect.unreachable("a request was sent");
    await expect(async () => new Client({ ...options, fetch, requestTimeout: 1 }).add(task)).rejects.toThrow(message);
  });

  test("without a server, an add says what to do, and has the ID for a repeat", async ({ yard }) => {
    await yard.close();
    const error = await new Client({ address: yard.address, requestTimeout: 50 }).add(task).catch((error) => error);
    expect(error).toBeInstanceOf(Unavailable);
    expect(error).toMatchObject({ taskId: expect.any(String), message: expect.stringContaining("switchyard dev") });
  });

  test("without a TLS server, an add does not suggest a development server", async ({ yard }) => {
    await yard.close();
    const address = yard.address.replace(/^(http:\/\/)?/, "https://");
    const error = await new Client({ address, requestTimeout: 50 }).add(task).catch((error) => error);
    expect(error.message).toContain("uses TLS");
    expect(error.message).not.toContain("switchyard dev");
  });
});

describe("keys and tokens", () => {
  /** Locks the server, and returns a key with these rights. */
  async function keyOf({ env }: TestServer, rights: string): Promise<string> {
    const add = async (name: string, rights: string, SWITCHYARD_API_KEY = "") => {
      const args = ["access", "key", "add", name, "--can", rights];
      return (await exec("switchyard", args, { env: { ...env, SWITCHYARD_API_KEY } })).stdout.trim();
    };
    return add("test", rights, await add("admin", "admin"));
  }

  test("a key may be an option, a file, a function or in the environment", async ({ yard }) => {
    const { address } = yard;
    const key = await keyOf(yard, "add");
    const directory = mkdtempSync(join(tmpdir(), "keys-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const apiKeyFile = join(directory, "key");
    const refused = { reason: "UNAUTHENTICATED" };

    writeFileSync(apiKeyFile, "\n");
    await expect(new Client({ address, apiKeyFile }).add(task)).rejects.toThrow("key is empty");
    writeFileSync(apiKeyFile, "stale\n");
    const rotating = new Client({ address, apiKeyFile });
    await expect(rotating.add(task)).rejects.toMatchObject(refused);
    await expect(new Client({ address }).add(task)).rejects.toMatchObject(refused);
    writeFileSync(apiKeyFile, `${key}\n`);
    vi.stubEnv("SWITCHYARD_API_KEY", "wrong");
    for (const client of [
      rotating,
      new Client({ address, apiKey: key }),
      new Client({ address, token: async () => key }),
    ]) {
      await expect(client.add(task)).resolves.toMatchObject({ queue: "default" });
    }
    vi.stubEnv("SWITCHYARD_API_KEY", key);
    await expect(new Client({ address }).add(task)).resolves.toMatchObject({ queue: "default" });
    await expect(new Client({ address }).queues.pause("default")).rejects.toMatchObject({ reason: "ACCESS_DENIED" });
  });

  test("a worker uses its client's token, and a result needs its own right", async ({ yard }) => {
    const key = await keyOf(yard, "add,work,read");
    const client = new Client({ address: yard.address, token: () => key });
    work(client, { handlers: [echo] });
    await expect((await client.add(task, 7)).result()).rejects.toThrow(ResultUnavailable);
  });

  test("concurrent adds go out with the token of their own caller", async ({ yard }) => {
    stopTimers();
    const tenant = new AsyncLocalStorage<string>();
    const sent: string[] = [];
    const client = new Client({
      address: yard.address,
      token: () => tenant.getStore()!,
      fetch(url, { headers, ...request } = {}) {
        const inputs = JSON.parse(request.body as string).tasks.map(({ json }: { json: string }) => json);
        sent.push(`${new Headers(headers).get("authorization")}: ${inputs}`);
        return fetch(url, { ...request, headers: { "content-type": "application/json" } });
      },
    });
    await Promise.allSettled([..."aba"].map((name) => tenant.run(name, () => client.add(task, name))));
    expect(sent).toEqual(["Bearer a: a,a", "Bearer b: b"]);
  });

  test("a token function that fails is the cause of the error", async ({ yard }) => {
    const cause = new Error("the vault is down");
    const client = new Client({ address: yard.address, token: () => Promise.reject(cause) });
    await expect(client.add(task)).rejects.toMatchObject({ reason: "UNAUTHENTICATED", cause });
  });
});

describe("shared requests", () => {
  /** Returns a client, and the number of tasks in each of its requests. */
  function counting(address: string) {
    const sizes: number[] = [];
    const send: typeof fetch = (url, init) => {
      sizes.push(JSON.parse(init?.body as string).tasks.length);
      return fetch(url, init);
    };
    return { sizes, client: new Client({ address, fetch: send }) };
  }

  test("concurrent adds share one", async ({ yard }) => {
    stopTimers();
    const { client, sizes } = counting(yard.address);
    await Promise.all(Array.from({ length: 50 }, () => client.add(task)));
    expect(sizes).toEqual([50]);
  });

  test("on an edge runtime, calls of different turns share none", async ({ yard }) => {
    vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
    const { client, sizes } = counting(yard.address);
    const results: Promise<unknown>[] = [];
    for (let i = 0; i < 40; i++) {
      results.push(client.add(task, i).then((handle) => handle.result()));
      await new Promise((resolve) => setTimeout(resolve));
    }
    work(yard.client, { handlers: [echo] });
    expect(await Promise.all(results)).toEqual([...results.keys()]);
    expect(new Set(sizes)).toEqual(new Set([1]));
  });
});

test("a token that never comes fails the call", async () => {
  const client = new Client({ address: "127.0.0.1:1", requestTimeout: 50, token: () => new Promise(() => {}) });
  await expect(client.queues.describe("a")).rejects.toThrow("token() has not answered");
});

test("a missing feature is told from a request's fields, not from its payload", async ({ yard }) => {
  const info = (await (await fetch(`http://${yard.address.replace("http://", "")}/v1/server`)).json()) as {
    features: string[];
  };
  info.features = info.features.filter((name: string) => !["failure_handlers", "rate_burst", "steps"].includes(name));
  const older = async (url: unknown) =>
    String(url).endsWith("/v1/server")
      ? Response.json(info)
      : Response.json({ reason: "INVALID_REQUEST" }, { status: 400 });
  const client = new Client({ address: yard.address, fetch: older });
  const options = { onFailure: task };
  await expect(client.add(task, { onFailure: 1, rateBurst: 1 })).rejects.toMatchObject({ reason: "INVALID_REQUEST" });
  await expect(client.add(task, {}, options)).rejects.toThrow("(failure_handlers)");
  await expect(client.schedules.put(task.schedule("s", {}, { every: "1h", task: options }))).rejects.toThrow(
    "(failure_handlers)",
  );
  await expect(client.queues.update("default", { rateBurst: 1 })).rejects.toThrow("(rate_burst)");
  await expect(client.handleOf(task, crypto.randomUUID()).signal("go")).rejects.toThrow("(steps)");
});
