package table

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
)

// Verb says what a Request does.
type Verb uint8

// These are the verbs. All but Get are writes.
const (
	Get Verb = iota
	Insert
	Replace
	Upsert
	Update
	Delete
)

// Request concerns one row.
type Request struct {
	Ref  Ref
	Verb Verb
	// Row has the fields that the caller knows. Get, Update and Delete use only those of the key.
	Row     Row
	Changes []Change
}

// Identity returns a digest of a request that stays the same when the space gains fields, unless
// the request gives them values.
func (s *Space) Identity(q Request) []byte {
	n := len(q.Row.Fields)
	for n > 0 && (len(q.Row.Fields[n-1]) == 0 || bytes.Equal(q.Row.Fields[n-1], s.Fields[n-1].Zero)) {
		n--
	}
	q.Ref, q.Row.Fields = Ref{Schema: q.Ref.Schema, Space: q.Ref.Space}, q.Row.Fields[:n]
	sum := sha256.Sum256(tuple.Marshal(q))
	return sum[:]
}

// Change sets a field, or adds to it. An amount is an int64, or a float64 for floats.
type Change struct {
	Field int
	Add   bool
	Value []byte
}

// Do carries out a request, and returns the row that it has read, written or deleted. For a
// write, r must be a *storage.Tx that sees its own writes. After an error, nothing has changed.
func (c *Catalog) Do(r Reader, q Request) (*Row, error) {
	t, err := c.Open(r, q.Ref)
	if err != nil {
		return nil, err
	}
	tx, writable := r.(*storage.Tx)
	if q.Verb != Get && !writable {
		return nil, Errorf(ErrInvalid, "a read function cannot write to space %s", t.space.Name)
	}
	if q.Verb > Delete || len(q.Row.Fields) != q.Ref.Fields {
		return nil, Errorf(ErrInvalid, "malformed request")
	}
	row := t.pad(&q.Row)
	key := row.Join(t.space.Key)
	old, err := t.Get(key)
	switch {
	case err != nil:
		return nil, err
	case old == nil && (q.Verb == Get || q.Verb == Update || q.Verb == Delete):
		return nil, Errorf(ErrNotFound, "space %s has no %s", t.space.Name, t.show(row, t.space.Key))
	case old == nil:
	case q.Verb == Get:
		return old, nil
	case q.Verb == Delete:
		return old, t.replace(tx, key, old, nil)
	case q.Verb == Insert:
		return nil, Errorf(ErrDuplicate, "space %s already has %s", t.space.Name, t.show(row, t.space.Key))
	case q.Verb == Replace:
		// An older program must not erase the fields that it does not know.
		copy(row.Fields[q.Ref.Fields:], old.Fields[q.Ref.Fields:])
	default:
		if row, err = t.changed(old, q.Changes); err != nil {
			return nil, err
		}
	}
	return row, t.replace(tx, key, old, row)
}

func (t *Table) changed(old *Row, changes []Change) (*Row, error) {
	row := &Row{old.Hash, slices.Clone(old.Fields)}
	for _, c := range changes {
		if c.Field < 0 || c.Field >= len(row.Fields) {
			return nil, Errorf(ErrInvalid, "space %s has no field %d", t.space.Name, c.Field)
		}
		f := t.space.Fields[c.Field]
		if c.Add {
			var ok bool
			if c.Value, ok = add(f.Type, row.Fields[c.Field], c.Value); !ok {
				return nil, Errorf(ErrInvalid, "field %s of space %s: the sum is not a value of type %s", f.Name, t.space.Name, f.Type)
			}
		}
		row.Fields[c.Field] = c.Value
	}
	if !bytes.Equal(row.Join(t.space.Key), old.Join(t.space.Key)) {
		return nil, Errorf(ErrInvalid, "the primary key of space %s cannot be changed; delete the row and insert another", t.space.Name)
	}
	return row, nil
}

// number splits a type such as "int32".
func number(fieldType string) (kind string, bits int) {
	kind = strings.TrimRight(fieldType, "0123456789")
	bits, _ = strconv.Atoi(fieldType[len(kind):])
	return kind, bits
}

// add returns a sum, and whether it fits the type.
func add(fieldType string, value, amount []byte) ([]byte, bool) {
	n, bad := tuple.Unmarshal[int64](amount)
	sum := big.NewInt(n)
	switch kind, bits := number(fieldType); kind {
	case "int":
		v, err := tuple.Unmarshal[int64](value)
		sum.Add(sum, big.NewInt(v))
		high := sum.Int64() >> uint(bits-1)
		return tuple.Marshal(sum.Int64()), cmp.Or(bad, err) == nil && sum.IsInt64() && (high == 0 || high == -1)
	case "uint":
		v, err := tuple.Unmarshal[uint64](value)
		sum.Add(sum, new(big.Int).SetUint64(v))
		return tuple.Marshal(sum.Uint64()), cmp.Or(bad, err) == nil && sum.Sign() >= 0 && sum.BitLen() <= bits
	case "float":
		v, err := tuple.Unmarshal[float64](value)
		f, bad := tuple.Unmarshal[float64](amount)
		if v += f; bits == 32 {
			v = float64(float32(v))
		}
		return tuple.Marshal(v), cmp.Or(bad, err) == nil && !math.IsNaN(v) && !math.IsInf(v, 0)
	}
	return nil, false
}

// show formats some fields of a row for an error.
func (t *Table) show(row *Row, parts []int) string {
	var all []string
	for _, i := range parts {
		f := t.space.Fields[i]
		all = append(all, fmt.Sprintf("%s=%v", f.Name, readable(f.Type, row.Fields[i])))
	}
	return "(" + strings.Join(all, ", ") + ")"
}

// readable decodes a value for printing. Values of composite types appear in hexadecimal.
func readable(fieldType string, b []byte) (v any) {
	if elem, ok := strings.CutPrefix(fieldType, "*"); ok && len(b) > 0 {
		if b[0] == 0 {
			return "nil"
		}
		return readable(elem, b[1:])
	}
	switch kind, _ := number(fieldType); kind {
	case "int":
		v, _ = tuple.Unmarshal[int64](b)
	case "uint":
		v, _ = tuple.Unmarshal[uint64](b)
	case "float":
		v, _ = tuple.Unmarshal[float64](b)
	case "bool":
		v, _ = tuple.Unmarshal[bool](b)
	case "time":
		v, _ = tuple.Unmarshal[time.Time](b)
	case "string", "bytes":
		text, _ := tuple.Unmarshal[string](b)
		v = fmt.Sprintf("%.64q", text)
	default:
		v = fmt.Sprintf("%.32x", b)
	}
	return v
}
