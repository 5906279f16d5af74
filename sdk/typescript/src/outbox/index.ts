/**
 * Adds tasks as part of a PostgreSQL transaction. It needs no driver of its own.
 *
 * @module @switchyard/sdk/outbox
 */

export { firstTime, inTransaction, type PgClient, type SqlTag, type Transaction } from "./transaction.js";
