// Package pgdb is the schema of one replica set in PostgreSQL, and all SQL that works on it. Package pgengine says what the
// tables mean.
//
// Apart from a migration, each transaction is a single statement, and nothing is prepared by name or set for a session. So any
// connection will do for any call, and a pooler can be in between.
package pgdb
