import { Client, defineTask, InvalidInput, WaitTimeout } from "@switchyard/sdk";
import { firstTime, inTransaction, type Transaction } from "@switchyard/sdk/outbox";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import knex from "knex";
import pg from "pg";
import postgres from "postgres";
import { beforeAll, beforeEach, describe, expect, onTestFinished, vi } from "vitest";
import { exec, file, test, work } from "./helpers.js";
import { SCHEMAS, skipPostgres, startPostgres } from "./postgres.js";
import { background, SDK } from "./snippets.js";

const echo = defineTask({ kind: "echo" });
const handlers = [echo.handle((input) => input)];
const ODD = { z: "'\"\\ $1 ? :a \0 é😀", json: 1 };

describe.skipIf(skipPostgres).each(Object.entries(SCHEMAS))("in a transaction, with the %s schema", (_, schema) => {
  let url: string, db: pg.Client, transaction: Transaction;
  const rows = async () =>
    (await db.query("SELECT payload::text, options FROM switchyard_outbox.tasks ORDER BY seq")).rows;

  beforeAll(async () => {
    const server = await startPostgres();
    url = server.url;
    return server.stop;
  });

  beforeEach(async () => {
    db = new pg.Client(url);
    await db.connect();
    await db.query(`DROP SCHEMA IF EXISTS switchyard_outbox CASCADE; ${schema}`);
    transaction = inTransaction(db);
    return () => db.end();
  });

  test("with codecs, its rows hold envelopes", async () => {
    const client = new Client({ fetch: vi.fn(), values: valueCodecs(encryption(`k1:${"A".repeat(43)}=`)) });
    await client.add(echo, "a secret", { transaction });
    await client.addMany([1, 2].map(() => echo.prepare("a secret", { transaction })));
    expect((await rows()).map(({ payload }) => JSON.parse(payload)[0])).toEqual(Array(3).fill("$switchyard"));
    expect(JSON.stringify(await rows())).not.toContain("a secret");
  });

  test("tasks and marks share its fate, pass the middleware and need no server", async () => {
    const fetch = vi.fn();
    const client = new Client({
      namespace: "shop",
      fetch,
      middleware: [
        ([task], next) => {
          task.headers.trace_id = "7";
          return next();
        },
      ],
    });
    for (const end of ["ROLLBACK", "COMMIT"]) {
      await db.query("BEGIN");
      expect((await client.add(echo, ODD, { transaction })).id.slice(19, 26)).toBe("b0c5-0b");
      expect(await firstTime(transaction, "key")).toBe(true);
      await db.query(end);
    }
    expect(await firstTime(transaction, "key")).toBe(false);
    expect(await rows()).toEqual([
      { payload: JSON.stringify(ODD), options: { namespace: "shop", headers: { trace_id: "7" } } },
    ]);
    expect(fetch).not.toHaveBeenCalled();
  });

  test("a task keeps its cost, or is refused by an older schema", async ({ client }) => {
    const added = client.add(echo, 1, { transaction, cost: { input_tokens: 2.5 } });
    if (schema !== SCHEMAS.current) return expect(added).rejects.toThrow("options.cost is unknown");
    await added;
    expect(await rows()).toMatchObject([{ options: { cost: { input_tokens: 2.5 } } }]);
  });

  const libraries: Record<string, (action: (transaction: Transaction) => Promise<unknown>) => Promise<unknown>> = {
    Knex: (action) => {
      const pool = knex({ client: "pg", connection: { connectionString: url } });
      return pool.transaction((tx) => action(inTransaction(tx))).finally(() => pool.destroy());
    },
    "postgres.js": (action) => {
      const pool = postgres({ host: db.host, user: "postgres", transform: postgres.camel });
      return pool.begin((tx) => action(inTransaction(tx))).finally(() => pool.end());
    },
    Drizzle: (action) =>
      drizzle(db).transaction((tx) => action(inTransaction((...query) => tx.execute(sql(...query))))),
  };

  test.for(Object.keys(libraries))("tasks and marks commit and roll back with %s", async (name, { yard, client }) => {
    const transact = libraries[name];
    const write = async (transaction: Transaction) => {
      expect(await firstTime(transaction, "key?")).toBe(true);
      await client.add(echo, ODD, { transaction });
      await client.addMany([ODD, null].map((input) => echo.prepare(input, { transaction })));
    };
    const undo = new Error("undo");
    await expect(transact((tx) => write(tx).then(() => Promise.reject(undo)))).rejects.toBe(undo);
    await transact(write);
    expect(await transact((tx) => firstTime(tx, "key?"))).toBe(false);
    expect((await rows()).map(({ payload }) => payload)).toEqual(
      [ODD, ODD, null].map((input) => JSON.stringify(input)),
    );
    expect(await transact((tx) => yard.relay(tx))).toBe(3);

    await db.query("DROP SCHEMA switchyard_outbox CASCADE");
    await expect(transact(write)).rejects.toThrow("outbox sql");
  });

  test.for(["pg", "pool", "knex", "postgres"])("firstTime warns only outside one, with %s", async (name) => {
    const env = { ...process.env, PGHOST: db.host, PGUSER: "postgres" };
    const { stdout } = await exec(process.execPath, [file("programs/first-time.js"), name], { env });
    expect(JSON.parse(stdout)).toEqual([
      { first: true, warnings: [] },
      { first: true, warnings: [expect.stringContaining("outside a transaction")] },
    ]);
  });

  test.for([
    { count: 2500, size: 1, queries: 3 },
    { count: 4, size: 400_000, queries: 2 },
  ])(
    "$count tasks of $size bytes keep their order in $queries queries",
    async ({ count, size, queries }, { client }) => {
      const inputs = Array.from({ length: count }, (_, i) => String(i).padEnd(size));
      const query = vi.spyOn(db, "query");
      await client.addMany(inputs.map((input) => echo.prepare(input, { transaction, key: "k" })));
      expect(query).toHaveBeenCalledTimes(queries);
      expect((await rows()).map(({ payload }) => JSON.parse(payload))).toEqual(inputs);
    },
  );

  test("a batch with options is awaited before a relay brings it", async ({ yard, client }) => {
    const options = { transaction, key: "k", delay: 1, retry: { initial: 1500 }, priority: 1, onFailure: echo };
    const final = await client.addBatch([echo.prepare(1, options)], echo.prepare(ODD, { transaction }));
    const result = client.handleOf(echo, final.id).result();
    await expect(final.result({ timeout: 30 })).rejects.toThrow(WaitTimeout);
    await expect(final.result({ signal: AbortSignal.timeout(30) })).rejects.toMatchObject({ name: "TimeoutError" });
    background({ cwd: SDK, env: { ...yard.env, SWITCHYARD_OUTBOX_URL: url } }, "switchyard", "outbox", "relay");
    work(client, { handlers });
    expect(await result).toEqual(ODD);
  });

  test("a wait gives up on a task that does not arrive", async ({ client }) => {
    const handle = await client.add(echo, 1, { transaction });
    const { setTimeout } = globalThis;
    vi.stubGlobal("setTimeout", (run: () => void, ms: number) => setTimeout(run, ms < 1000 ? 0 : ms));
    onTestFinished(() => void vi.unstubAllGlobals());
    await expect(handle.result()).rejects.toMatchObject({ reason: "QUEUE_NOT_FOUND" });
  });

  test("a test relays its own tasks without a commit", async ({ yard, client }) => {
    await db.query("BEGIN; SELECT switchyard_outbox.add('default', 'echo')");
    const handle = await client.add(echo, ODD, { transaction, delay: "1d", unique: "u" });
    await db.query("SAVEPOINT s");
    await client.add(echo, 2, { transaction });
    await db.query("ROLLBACK TO s");
    expect(await yard.relay(transaction)).toBe(1);
    await yard.drain(handlers);
    expect(await handle.result()).toEqual(ODD);
  });

  test("what cannot work is refused", async ({ yard, client }) => {
    const one = (options = {}) => echo.prepare(1, { transaction, ...options });
    expect(() => inTransaction(new pg.Pool({ connectionString: url }))).toThrow("pool.connect()");
    expect(() => inTransaction(null as never)).toThrow(InvalidInput);
    expect(() => one({ transaction: db })).toThrow("inTransaction()");
    await expect(firstTime(db as never, "key")).rejects.toThrow("inTransaction()");
    await expect(client.addMany([echo.prepare(1), one()])).rejects.toThrow("same transaction");
    await expect(client.addMany([one(), one({ stickyWorker: "w" })])).rejects.toThrow("stickyWorker");
    await expect(client.addBatch([one({ unique: "u" })], one())).rejects.toThrow("unique");
    await client.add(echo, 1, { maxAttempts: 1 });
    await expect(yard.drain([echo.handle((_, job) => job.steps.gather("child", [one()]))])).rejects.toThrow(
      "transaction",
    );
    expect(await rows()).toEqual([]);
  });

  test("a missing schema gets a hint", async ({ client }) => {
    await db.query("DROP SCHEMA switchyard_outbox CASCADE");
    await expect(client.add(echo, 1, { transaction })).rejects.toMatchObject({
      code: "3F000",
      stack: expect.stringContaining("outbox sql"),
    });
    const wrapped = inTransaction((...query) => drizzle(db).execute(sql(...query)));
    await expect(firstTime(wrapped, "key")).rejects.toThrow("outbox sql");
  });
});
