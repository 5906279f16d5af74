// Calls firstTime in a transaction of a library, and then outside one. A process gives each warning only once.
import { setImmediate as turn } from "node:timers/promises";
import { firstTime, inTransaction } from "@switchyard/sdk/outbox";
import knex from "knex";
import pg from "pg";
import postgres from "postgres";

const warnings = [];
const results = [];
process.on("warning", ({ message }) => warnings.push(message));

async function mark(source) {
  const first = await firstTime(inTransaction(source), `key ${results.length}`);
  await turn();
  results.push({ first, warnings: warnings.splice(0) });
}

const libraries = {
  async pg() {
    const db = new pg.Client();
    await db.connect();
    await db.query("BEGIN");
    await mark(db);
    await db.query("COMMIT");
    await mark(db);
    await db.end();
  },
  async pool() {
    const pool = new pg.Pool();
    const db = await pool.connect();
    await db.query("BEGIN; SAVEPOINT s");
    await mark({ query: (...args) => db.query(...args) });
    await mark({ query: (...args) => pool.query(...args) });
    db.release();
    await pool.end();
  },
  async knex() {
    const db = knex({ client: "pg", connection: {} });
    await db.transaction(mark);
    await mark(db);
    await db.destroy();
  },
  async postgres() {
    const sql = postgres();
    await sql.begin(mark);
    await mark(sql);
    await sql.end();
  },
};
await libraries[process.argv[2]]();
console.log(JSON.stringify(results));
