package pebblerows

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// A partition's command reads the row that its last one wrote. Reading it from Pebble would end the shared batch each time, so such
// rows stay in memory.

const (
	maxRewritten      = 4096
	maxRewrittenBytes = 2 << 10 // of a key and its value
)

// rewritten has rows that a command has read and then written, as they are after the last complete command.
type rewritten struct {
	rows map[string]*[]byte
	// lengths has a bit for the length of each key, modulo 64, which spares most writes a lookup.
	lengths uint64
	// missed is the last key that the current command has read from Pebble.
	missed []byte
}

func (r *rewritten) get(key []byte) ([]byte, bool) {
	if value := r.rows[string(key)]; value != nil {
		return *value, true
	}
	if len(key) < maxRewrittenBytes {
		r.missed = append(r.missed[:0], key...)
	}
	return nil, false
}

func (r *rewritten) forget() {
	r.rows = nil
	r.lengths = 0
}

// follow takes the records that a command has left in the batch.
func (r *rewritten) follow(records batchrepr.Reader) {
	for len(records) > 0 {
		kind, key, value, ok, _ := records.Next()
		if !ok || (kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindDelete) {
			r.forget()
			break
		}
		length := uint64(1) << (len(key) % 64)
		wanted := bytes.Equal(key, r.missed)
		if r.lengths&length == 0 && !wanted {
			continue
		}
		kept := r.rows[string(key)]
		switch {
		case kind == pebble.InternalKeyKindDelete || len(key)+len(value) > maxRewrittenBytes:
			delete(r.rows, string(key))
		case kept != nil:
			*kept = bytes.Clone(value)
		case wanted:
			if r.rows == nil || len(r.rows) >= maxRewritten {
				r.rows = map[string]*[]byte{}
				r.lengths = 0
			}
			r.rows[string(key)] = new(bytes.Clone(value))
			r.lengths |= length
		}
	}
	r.missed = r.missed[:0]
}
