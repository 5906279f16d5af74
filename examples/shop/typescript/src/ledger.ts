import { pool } from "./database.js";

/** Makes something happen in the outside world. With an idempotency key, it happens only once. */
export async function record(effect: string, subject: string, detail: unknown = null, key?: string): Promise<void> {
  await pool.query("SELECT record_effect($1, $2, $3, $4)", [effect, subject, JSON.stringify(detail), key]);
}

export async function effectsOn(subject: string): Promise<string[]> {
  const { rows } = await pool.query<{ effect: string }>("SELECT effect FROM ledger WHERE subject = $1", [subject]);
  return rows.map((row) => row.effect);
}
