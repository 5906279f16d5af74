// Package replay keeps what one run of a handler knows of its journal, and says which outcome the handler gets next. It does no I/O
// and reads no clock. docs/reference/protocol-steps.md has the rules.
package replay
