package backup

import (
	"bytes"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// incoming cuts the bytes that the caller of a restore sends into records, and checks them.
type incoming struct {
	buckets uint32 // of the backup

	unread  []byte // the beginning of a record
	lastKey []byte
	rows    int64
}

// take calls fn for each record that the next bytes complete.
func (in *incoming) take(data []byte, fn func(record.Record) error) error {
	if len(in.unread) > 0 {
		data = append(in.unread, data...)
	}
	for {
		r, rest, err := record.Cut(data)
		if errors.Is(err, record.ErrShort) {
			in.unread = data
			return nil
		}
		if err != nil || r.Deletes() || r.Bucket() == 0 || r.Bucket() > in.buckets || bytes.Compare(r.Key, in.lastKey) <= 0 {
			return invalid("record %d is malformed or out of order", in.rows+1)
		}
		data = rest
		in.lastKey = append(in.lastKey[:0], r.Key...)
		in.rows++
		if err := fn(r); err != nil {
			return err
		}
	}
}

// end returns an error unless all that was sent has arrived.
func (in *incoming) end(sent int64) error {
	if len(in.unread) > 0 || in.rows != sent {
		return invalid("%d whole records have arrived, instead of %d", in.rows, sent)
	}
	return nil
}
