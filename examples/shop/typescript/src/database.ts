import pg from "pg";

export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
pool.on("error", console.error); // The pool replaces an idle connection that breaks.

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
