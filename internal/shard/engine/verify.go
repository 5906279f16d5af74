package engine

import "context"

// Verifier is the part of an Engine that verifies its files. Reading rows does not do that: they may come from
// a cache, and nothing reads a snapshot until it is needed.
type Verifier interface {
	// VerifyFiles verifies the checksums of a part of the files, and starts the repair of what is
	// damaged. from is 0 for the beginning, and otherwise Next of the previous result. rate limits how
	// many bytes per second are read, 0 for no limit. It may be called from any goroutine.
	VerifyFiles(ctx context.Context, from, rate uint64) (Verified, error)
}

// Verified is the result of VerifyFiles.
type Verified struct {
	// Next is where to continue. It is 0 at the end, and if the rows are damaged.
	Next uint64
	// RowsDamage and SnapshotDamage say what is damaged, and are empty if nothing is. RowsDamage includes
	// tables of rows that are kept in the log.
	RowsDamage, SnapshotDamage string
}
