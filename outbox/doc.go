// Package outbox adds tasks inside your own PostgreSQL transaction, so that they exist exactly if it commits. "switchyard outbox relay"
// takes them to the server. Each function has a form for pgx, and one for database/sql. None contacts the server, commits or retries.
//
// docs/guides/transactions.md has the promise and its limits.
package outbox
