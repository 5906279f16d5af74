package pebblerows

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// emptyPebbleLog is the size of a write-ahead log of Pebble that was closed without a record.
const emptyPebbleLog = 11

// Open is pebble.Open in a time that does not depend on the number of rows.
//
// Pebble leaves an empty write-ahead log even though that is disabled. When it finds one, it flushes, which begins any
// compaction that is due, and then waits for that to end. After a crash under load, this takes seconds.
func Open(dir string, o *pebble.Options) (*pebble.DB, error) {
	// An error here only makes the start slower, or else Pebble meets it too.
	names, _ := o.FS.List(dir)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		path := o.FS.PathJoin(dir, name)
		if info, err := o.FS.Stat(path); err == nil && info.Size() <= emptyPebbleLog {
			_ = o.FS.Remove(path)
		}
	}
	o = pauseAfterFailures(o)
	var bounds tableBounds
	bounds.attach(o)
	db, err := pebble.Open(dir, o)
	bounds.db.Store(db)
	return db, err
}

// unusedKey is in the engines' own space, and never has a row.
var unusedKey = []byte{0, 0, 0, 0, 0, 'u'}

// PrimeCheckpoint must be called before a checkpoint. If it returns true, db has to be flushed in between.
//
// Until Pebble 2.1 has changed its tables after it was opened, it gives a checkpoint an empty manifest, and reports no error.
// So this makes sure that a flush has something to write.
func PrimeCheckpoint(db *pebble.DB) (bool, error) {
	if db.Metrics().Flush.Count > 0 {
		return false, nil
	}
	return true, db.Delete(unusedKey, pebble.NoSync)
}
