// Package pgtest runs real PostgreSQL servers, their standbys and PgBouncer, on loopback ports.
//
// Tests take a server of their own from [New], or share one with [Shared] and keep apart with [Schema]. Both skip the test
// where PostgreSQL is missing, except in CI. Programs use [Start] and [Server.Close].
//
// PostgreSQL refuses to run as root, so root runs it as the user postgres or nobody. On Linux the servers end with the process
// that started them.
package pgtest
