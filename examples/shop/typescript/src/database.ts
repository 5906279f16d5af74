import pg from "pg";

export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
// Without these listeners, a broken connection would end the process. The pool replaces it.
pool.on("error", console.error);
pool.on("connect", (db) => db.on("error", console.error));

/** Runs a function in a transaction, which commits unless it throws. */
export async function atomically(run: (db: pg.PoolClient) => Promise<void>): Promise<void> {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    await run(db);
    await db.query("COMMIT");
    db.release();
  } catch (error) {
    db.release(true); // Closing the connection rolls back.
    throw error;
  }
}
