// A relay for tests. Unlike the real one, it can look into a transaction that never commits.
import type { Connection } from "../connection.js";
import type { Transaction } from "../outbox/transaction.js";

export async function relay(connection: Connection, transaction: Transaction, ids: string[]): Promise<number> {
  const rows = (await transaction.rows`
    WITH taken AS (
      DELETE FROM switchyard_outbox.tasks WHERE id = ANY (string_to_array(${ids.join()}, ',')::uuid[]) RETURNING *
    )
    SELECT queue, left((options - 'namespace' || jsonb_build_object('id', id, 'kind', kind))::text, -1)
      || ',"json":' || payload::text || '}' AS spec
    FROM taken ORDER BY seq`) as { queue: string; spec: string }[];
  for (const { queue, spec } of rows) {
    const answer = await connection.adds(queue, "").add(spec);
    if (answer instanceof Error) throw answer;
  }
  return rows.length;
}
