import type { Adds } from "../adds.js";
import type { Connection } from "../connection.js";
import { InvalidInput } from "../errors.js";
import { transaction as checked } from "../options.js";
import * as r from "../rules.js";
import { newId, type Prepared } from "../task.js";
import type { Answer } from "../transport.js";

const NO_SCHEMA = "3F000";

/** A `Client` of `pg`, or what `pool.connect()` gives. */
export interface PgClient {
  query(text: string, values: string[]): PromiseLike<{ rows: unknown[] }>;
}

/** Runs a tagged template in a transaction, with its values as parameters. */
export type SqlTag = (strings: TemplateStringsArray, ...values: string[]) => PromiseLike<{ rows: unknown[] }>;

/** Returns a value for the option `transaction` and for `firstTime`. You begin and end the transaction yourself. */
export function inTransaction(source: PgClient | SqlTag): Transaction {
  if (typeof source !== "function") {
    r.expect(typeof (source as Partial<PgClient> | null)?.query === "function", "a client of pg or a function", source);
    if ("totalCount" in source) throw new InvalidInput("a pool has no transaction; pass what pool.connect() gives");
  }
  return new Transaction(source);
}

/**
 * Returns whether no committed transaction has passed this key, such as a task's ID or the key of a step. Call it
 * first, and make your changes only if it is true. It waits for an open transaction that has passed the key.
 */
export async function firstTime(transaction: Transaction, key: string): Promise<boolean> {
  return (await checked(transaction).rows`SELECT 1 WHERE switchyard_outbox.first_time(${r.text(key)})`).length > 0;
}

export class Transaction {
  /** It only carries the type. */
  declare readonly "~transaction": true;

  /** @internal */
  readonly source: PgClient | SqlTag;

  /** @internal */
  constructor(source: PgClient | SqlTag) {
    this.source = source;
  }

  /** @internal Returns an ID which tells every SDK that its task may not have reached the server yet. */
  id(): string {
    const id = newId();
    return `${id.slice(0, 19)}b0c5-0b${id.slice(26)}`;
  }

  /** @internal Stands in for the connection while these tasks are added. */
  adds(connection: Connection, tasks: Prepared[], isBatch: unknown): { adds(queue: string): Pick<Adds, "addMany"> } {
    for (const { transaction, stickyWorker, fields } of tasks) {
      if (transaction?.source !== this.source) {
        throw new InvalidInput("tasks that are added together must have the same transaction");
      }
      if (stickyWorker) throw new InvalidInput("a task with stickyWorker cannot be added in a transaction");
      if (isBatch && fields.unique) throw new InvalidInput("in a transaction, the tasks of a batch cannot be unique");
    }
    const { namespace } = connection.transport.settings;
    // As on the server, the first task with an ID counts.
    const payloads = new Map(tasks.map(({ queue, id, payload }) => [queue + id, payload] as const).reverse());
    const addMany = async (queue: string, specs: string[]): Promise<Answer[]> => {
      for (const spec of specs) {
        const { kind, ...fields } = JSON.parse(spec) as { kind: string; id: string };
        const payload = payloads.get(queue + fields.id) as string;
        const options = JSON.stringify({ ...fields, json: undefined, namespace });
        await this
          .rows`SELECT switchyard_outbox.add(${queue}, ${kind}, ${payload}::text::json, ${options}::text::json)`;
      }
      return specs.map(() => ({}));
    };
    return { adds: (queue) => ({ addMany: (specs) => addMany(queue, specs) }) };
  }

  /** @internal An error stays that of the driver, by which callers decide to repeat their transaction. */
  async rows(strings: TemplateStringsArray, ...values: string[]): Promise<unknown[]> {
    const { source } = this;
    try {
      if (typeof source === "function") return (await source(strings, ...values)).rows;
      const text = strings.reduce((text, next, i) => `${text}$${i}${next}`);
      return (await source.query(text, values)).rows;
    } catch (error) {
      if (
        error instanceof Error &&
        [error, error.cause].some((e) => (e as { code?: unknown } | null)?.code === NO_SCHEMA)
      ) {
        const message = `${error.message}; run the migration that \`switchyard outbox sql\` prints`;
        error.stack = error.stack?.replace(error.message, () => message);
        error.message = message;
      }
      throw error;
    }
  }
}
