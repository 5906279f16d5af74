package outboxid

import "strings"

// Hint says why the server may not know such a task.
const Hint = `it was added in a transaction, so it may be uncommitted, waiting or rejected, and may still run: see "switchyard outbox status"`

// Is reports whether a UUID has the digits with which outbox/schema.sql marks it.
func Is(id string) bool { return len(id) == 36 && strings.EqualFold(id[19:26], "b0c5-0b") }
