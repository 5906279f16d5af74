// The client of ../features in TypeScript's SDK; see client.go there.
import { randomBytes } from "node:crypto";
import { Client, defineTask } from "@switchyard/sdk";
import { encryption, valueCodecs } from "@switchyard/sdk/values";
import { Worker } from "@switchyard/sdk/worker";
import pg from "pg";

const { KEYS, KIND, TASKS, DATABASE_URL } = process.env;
const client = new Client({ values: KEYS ? valueCodecs(encryption(KEYS)) : undefined });
const task = defineTask({ kind: KIND });
const randomEvent = () => ({ text: randomBytes(KIND === "empty" ? 500 : 50).toString("hex") });

async function add() {
  const caller = async () => {
    for (;;) await client.add(task, randomEvent());
  };
  await Promise.all(Array.from({ length: 64 }, caller));
}

async function fill() {
  for (let added = 0; added < Number(TASKS); added += 1000) {
    await client.addMany(Array.from({ length: 1000 }, () => task.prepare(randomEvent())));
  }
}

async function work() {
  const concurrency = 8;
  const pool = new pg.Pool({ connectionString: DATABASE_URL, max: concurrency });
  const handlers = {
    empty: task.handle(() => {}),
    single: task.handle(async ({ text }) => {
      await pool.query("INSERT INTO events VALUES ($1)", [text]);
    }),
    batch: task.handleBatch({}, async (items) => {
      await pool.query("INSERT INTO events SELECT unnest($1::text[])", [items.map(({ input }) => input.text)]);
    }),
  };
  await new Worker(client, { handlers: [handlers[KIND]], concurrency }).run();
}

await { add, fill, work }[process.argv[2]]();
