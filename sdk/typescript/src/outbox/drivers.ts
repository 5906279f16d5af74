// Runs a query through whichever library the caller's transaction belongs to.

/** A `Client` of `pg`, or what `pool.connect()` gives. */
export interface PgClient {
  query(text: string, values: string[]): PromiseLike<{ rows: unknown[] }>;
}

/** What `knex.transaction()` gives. */
export interface KnexTransaction {
  raw(text: string, values: string[]): PromiseLike<unknown>;
  queryBuilder(): unknown;
}

/** Runs a tagged template in a transaction, with its values as parameters. */
export type SqlTag = (strings: TemplateStringsArray, ...values: string[]) => PromiseLike<{ rows: unknown[] }>;

/** A `SqlTag` that returns the rows themselves, such as what `sql.begin()` of postgres.js gives. */
export type RowsTag = (strings: TemplateStringsArray, ...values: string[]) => PromiseLike<readonly unknown[]>;

/** @internal */
export type Source = PgClient | KnexTransaction | SqlTag | RowsTag;

function isKnex(source: Source): source is KnexTransaction {
  return typeof source === "function" && "raw" in source && "queryBuilder" in source;
}

function send(source: Source, strings: TemplateStringsArray, values: string[]): PromiseLike<unknown> {
  if (isKnex(source)) return source.raw(strings.join("?"), values);
  if (typeof source === "function") return source(strings, ...values);
  const text = strings.reduce((text, next, i) => `${text}$${i}${next}`);
  return source.query(text, values);
}

/** @internal The query must have no question mark, which Knex would take for a parameter. */
export async function query(source: Source, strings: TemplateStringsArray, values: string[]): Promise<unknown[]> {
  const result = await send(source, strings, values);
  return Array.isArray(result) ? (result as unknown[]) : (result as { rows: unknown[] }).rows;
}

/** @internal Returns true if the library says that a transaction is open. Not all of them say. */
export function knownToBeOpen(source: Source): boolean {
  const library = source as { isTransaction?: boolean; getTransactionStatus?(): string | null };
  return library.isTransaction === true || library.getTransactionStatus?.() === "T";
}
