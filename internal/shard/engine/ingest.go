package engine

import "iter"

// TableMaker is the part of an Engine that takes many rows at once, as a sorted table.
type TableMaker interface {
	// MakeTable encodes rows, whose keys must ascend strictly, as the Args of a command with a Label. It keeps
	// no key or value, and may be called from any goroutine.
	MakeTable(rows iter.Seq2[[]byte, []byte]) ([]byte, error)
}

// Ingester is the part of a Tx that adds a table to the rows, if possible without writing them again.
//
// The price is that a table may become durable before the commands that precede it. A member that restarts or
// installs a snapshot can therefore have its rows too early, though never before the latest command that called
// ExpectTables. From that command to the table's own, nothing may read or write the table's range of keys.
type Ingester interface {
	// ExpectTables says that this command sets ranges of keys aside for tables. The command must write a row.
	ExpectTables()
	// Ingest adds the rows of the command's table. It cannot be undone, so the command must not fail afterwards.
	// Its errors stop the engine.
	Ingest() error
}
