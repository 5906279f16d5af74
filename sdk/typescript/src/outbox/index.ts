/**
 * Adds tasks as part of a PostgreSQL transaction. It needs no driver of its own.
 *
 * @module @switchyard/sdk/outbox
 */

export type { KnexTransaction, PgClient, RowsTag, SqlTag } from "./drivers.js";
export { firstTime, inTransaction, type Transaction } from "./transaction.js";
