import type { Adds } from "../adds.js";
import type { Connection } from "../connection.js";
import { InvalidInput } from "../errors.js";
import { transaction as checked } from "../options.js";
import * as r from "../rules.js";
import { newId, type Prepared } from "../task.js";
import type { Answer } from "../transport.js";
import { warn } from "../warnings.js";
import {
  type KnexTransaction,
  knownToBeOpen,
  type PgClient,
  query,
  type RowsTag,
  type Source,
  type SqlTag,
} from "./drivers.js";

const NO_SCHEMA = "3F000";

type Row = [kind: string, payload: string, options: string];

/** Returns a value for the option `transaction` and for `firstTime`. You begin and end the transaction yourself. */
export function inTransaction(source: PgClient | KnexTransaction | SqlTag | RowsTag): Transaction {
  if (typeof source !== "function") {
    r.expect(
      typeof (source as Partial<PgClient> | null)?.query === "function",
      "a client of pg, a transaction of Knex or postgres.js, or a function",
      source,
    );
    if ("totalCount" in source) throw new InvalidInput("a pool has no transaction; pass what pool.connect() gives");
  }
  return new Transaction(source);
}

/**
 * Returns whether no committed transaction has passed this key, such as a task's ID or the key of a step. Call it
 * first, and make your changes only if it is true. It waits for an open transaction that has passed the key.
 * It warns if it has stored its mark outside a transaction.
 */
export async function firstTime(transaction: Transaction, key: string): Promise<boolean> {
  const marked = await checked(transaction).rows`SELECT 1 WHERE switchyard_outbox.first_time(${r.text(key)})`;
  if (!marked.length) return false;
  if (await hasCommitted(transaction)) {
    warn(
      "firstTime was called outside a transaction, so its mark has committed without your changes; if they fail, a retry skips them",
    );
  }
  return true;
}

/** Call it after a write. That has given its transaction an ID, which only a query in the same transaction sees. */
async function hasCommitted(transaction: Transaction): Promise<boolean> {
  if (knownToBeOpen(transaction.source)) return false;
  return (await transaction.rows`SELECT 1 WHERE pg_current_xact_id_if_assigned() IS NULL`).length > 0;
}

export class Transaction {
  /** It only carries the type. */
  declare readonly "~transaction": true;

  /** @internal */
  readonly source: Source;

  /** @internal */
  constructor(source: Source) {
    this.source = source;
  }

  /** @internal Returns an ID which tells every SDK that its task may not have reached the server yet. */
  id(): string {
    const id = newId();
    return `${id.slice(0, 19)}b0c5-0b${id.slice(26)}`;
  }

  /** @internal Stands in for the connection while these tasks are added. */
  adds(
    connection: Connection,
    tasks: Prepared[],
    isBatch: unknown,
    encoded: Map<Prepared, string> | undefined,
  ): { adds(queue: string): Pick<Adds, "addMany"> } {
    for (const { transaction, stickyWorker, fields } of tasks) {
      if (transaction?.source !== this.source) {
        throw new InvalidInput("tasks that are added together must have the same transaction");
      }
      if (stickyWorker) throw new InvalidInput("a task with stickyWorker cannot be added in a transaction");
      if (isBatch && fields.unique) throw new InvalidInput("in a transaction, the tasks of a batch cannot be unique");
    }
    const { namespace } = connection.transport.settings;
    // As on the server, the first task with an ID counts.
    const payloads = new Map(
      tasks.map((task) => [task.queue + task.id, encoded?.get(task) ?? task.payload] as const).reverse(),
    );
    const addMany = async (queue: string, specs: string[]): Promise<Answer[]> => {
      const rows = specs.map((spec): Row => {
        const { kind, ...fields } = JSON.parse(spec) as { kind: string; id: string };
        const payload = payloads.get(queue + fields.id) as string;
        const options = JSON.stringify({ ...fields, json: undefined, namespace });
        return [kind, payload, options];
      });
      await this.insert(queue, rows);
      return specs.map(() => ({}));
    };
    return { adds: (queue) => ({ addMany: (specs) => addMany(queue, specs) }) };
  }

  /** @internal Makes one query. `Batch` has limited the rows to what fits into a request. */
  private insert(queue: string, rows: Row[]): Promise<unknown> {
    if (rows.length === 1) {
      const [[kind, payload, options]] = rows as [Row];
      return this.rows`SELECT switchyard_outbox.add(${queue}, ${kind}, ${payload}::text::json, ${options}::text::json)`;
    }
    // Payloads travel as strings, so that they keep their bytes. PostgreSQL calls a volatile function after it has sorted.
    return this.rows`
      SELECT switchyard_outbox.add(${queue}, task ->> 0, (task ->> 1)::json, (task ->> 2)::json)
      FROM jsonb_array_elements(${JSON.stringify(rows)}::text::jsonb) WITH ORDINALITY AS tasks(task, n) ORDER BY n`;
  }

  /** @internal An error stays that of the driver, by which callers decide to repeat their transaction. */
  async rows(strings: TemplateStringsArray, ...values: string[]): Promise<unknown[]> {
    try {
      return await query(this.source, strings, values);
    } catch (error) {
      if (
        error instanceof Error &&
        [error, error.cause].some((e) => (e as { code?: unknown } | null)?.code === NO_SCHEMA)
      ) {
        const message = `${error.message}; run the migration that \`switchyard outbox sql\` prints`;
        // postgres.js redefines the stack, which may leave it read-only.
        Reflect.defineProperty(error, "stack", { value: error.stack?.replace(error.message, () => message) });
        error.message = message;
      }
      throw error;
    }
  }
}
