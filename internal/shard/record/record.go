package record

import (
	"bytes"
	"encoding/binary"
	"errors"
)

const (
	keyHead   = 5
	valueHead = 4
	// MaxSize is the size of the largest key or value.
	MaxSize = 256 << 20
)

// Record is one row. Its slices point into the list that it was read from.
type Record struct{ Key, Value []byte }

// Bucket returns the number of its bucket.
func (r Record) Bucket() uint32 { return binary.BigEndian.Uint32(r.Key) }

// Space returns the number of its space.
func (r Record) Space() uint8 { return r.Key[keyHead-1] }

// Deletes reports whether it stands for a deleted row.
func (r Record) Deletes() bool { return len(r.Value) == 0 }

// Row returns the row as functions of the store see it. The record must not be a deletion.
func (r Record) Row() (key []byte, hash uint32, value []byte) {
	return r.Key[keyHead:], binary.BigEndian.Uint32(r.Value), r.Value[valueHead:]
}

// WithRow returns a record of the same row with another value.
func (r Record) WithRow(value []byte) Record {
	return Record{r.Key, append(r.Value[:valueHead:valueHead], value...)}
}

// Append appends the record to a list.
func (r Record) Append(list []byte) []byte {
	list = append(binary.AppendUvarint(list, uint64(len(r.Key))), r.Key...)
	return append(binary.AppendUvarint(list, uint64(len(r.Value))), r.Value...)
}

// Start returns a key before all rows of a bucket, and after those of the previous one.
func Start(bucket uint32) []byte { return binary.BigEndian.AppendUint32(nil, bucket) }

// Errors of Cut.
var (
	ErrShort   = errors.New("the last record is incomplete")
	ErrInvalid = errors.New("a record is malformed")
)

// Cut returns the first record of a list, and the others.
func Cut(list []byte) (r Record, rest []byte, err error) {
	if r.Key, rest, err = cutField(list); err == nil {
		r.Value, rest, err = cutField(rest)
	}
	if err == nil && (len(r.Key) < keyHead || !r.Deletes() && len(r.Value) < valueHead) {
		err = ErrInvalid
	}
	return r, rest, err
}

func cutField(list []byte) (field, rest []byte, err error) {
	size, n := binary.Uvarint(list)
	switch {
	case n < 0 || size > MaxSize:
		return nil, nil, ErrInvalid
	case n == 0 || int(size) > len(list)-n:
		return nil, nil, ErrShort
	}
	end := n + int(size)
	return list[n:end:end], list[end:], nil
}

// Each calls fn with the records of a list, until it fails.
func Each(list []byte, fn func(Record) error) error {
	for len(list) > 0 {
		r, rest, err := Cut(list)
		if err == nil {
			err = fn(r)
		}
		if err != nil {
			return err
		}
		list = rest
	}
	return nil
}

// join calls fn for each key of two lists, in order. The record of a list that lacks the key is zero.
func join(a, b []byte, fn func(a, b Record)) (err error) {
	var ra, rb Record
	for {
		if ra.Key == nil && len(a) > 0 {
			if ra, a, err = Cut(a); err != nil {
				return err
			}
		}
		if rb.Key == nil && len(b) > 0 {
			if rb, b, err = Cut(b); err != nil {
				return err
			}
		}
		switch order := bytes.Compare(ra.Key, rb.Key); {
		case ra.Key == nil && rb.Key == nil:
			return nil
		case order == 0:
			fn(ra, rb)
			ra, rb = Record{}, Record{}
		case rb.Key == nil || ra.Key != nil && order < 0:
			fn(ra, Record{})
			ra = Record{}
		default:
			fn(Record{}, rb)
			rb = Record{}
		}
	}
}

// Diff returns the changes that turn one list of rows into another.
func Diff(from, to []byte) (changes []byte, err error) {
	err = join(from, to, func(was, is Record) {
		if is.Key == nil {
			changes = Record{Key: was.Key}.Append(changes)
		} else if !bytes.Equal(was.Value, is.Value) {
			changes = is.Append(changes)
		}
	})
	return changes, err
}

// Apply returns a list of rows after some lists of changes, the oldest first.
func Apply(rows []byte, changes ...[]byte) (_ []byte, err error) {
	// Changes are small, so they are combined first, and the rows are copied only once.
	var all []byte
	for _, later := range changes {
		if all, err = overlay(all, later, true); err != nil {
			return nil, err
		}
	}
	if len(all) == 0 {
		return rows, nil
	}
	return overlay(rows, all, false)
}

func overlay(earlier, later []byte, keepDeletions bool) ([]byte, error) {
	out := make([]byte, 0, len(earlier)+len(later))
	err := join(earlier, later, func(r, newer Record) {
		if newer.Key != nil {
			r = newer
		}
		if keepDeletions || !r.Deletes() {
			out = r.Append(out)
		}
	})
	return out, err
}
