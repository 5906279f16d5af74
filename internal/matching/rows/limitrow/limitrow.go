package limitrow

import (
	"context"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/guarded"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A row is padded to so many bytes, and so many more for each rate and for a concurrency. It then does not grow while it is used, and
// its queues can be drained on a full disk.
const baseBytes, rateBytes, concurrencyBytes = 512, 1536, 1024

// Home returns the partition whose owner also owns the limits of a namespace. It is never loaded.
func Home(namespace string) routing.Partition { return routing.Root(namespace, "_limits") }

// Table reads and writes the limits of a namespace.
type Table struct {
	Store     views.Store
	Namespace string
}

// Row is a limit as it was read or written. The zero value stands for one that does not exist.
type Row struct {
	*v1.StoredLimit
	bytes []byte
}

func (t Table) rows() guarded.Rows {
	return guarded.Rows{Store: t.Store, Space: keyspace.Limits, Hash: Home(t.Namespace).Hash()}
}

func (t Table) key(name string) []byte { return []byte(t.Namespace + "\x00" + name) }

// Get returns a limit.
func (t Table) Get(ctx context.Context, name string) (Row, error) {
	row, err := t.rows().Get(ctx, t.key(name))
	if len(row) == 0 {
		return Row{}, err
	}
	s := &v1.StoredLimit{}
	if proto.Unmarshal(row, s) != nil || s.GetLimit().GetConfig() == nil {
		return Row{bytes: row}, rows.Corrupt("limit")
	}
	return Row{s, row}, nil
}

// Names returns those of all limits, in order.
func (t Table) Names(ctx context.Context) ([]string, error) {
	return guarded.Read(ctx, t.rows(), func(v *storage.View) (names []string, _ error) {
		err := v.Scan(keyspace.Limits, t.key(""), []byte(t.Namespace+"\x01"), false, func(key, _ []byte) bool {
			names = append(names, string(key[len(t.key("")):]))
			return true
		})
		return names, err
	})
}

// Replace stores a limit, or deletes it if s is nil. done is false if somebody else has changed the row since old.
func (t Table) Replace(ctx context.Context, name string, old Row, s *v1.StoredLimit) (now Row, done bool, err error) {
	if s != nil {
		pad(s, len(old.bytes))
		now.StoredLimit = s
		now.bytes, err = proto.Marshal(s)
	}
	if err == nil {
		done, err = t.rows().Apply(ctx, t.rows().If(t.key(name), old.bytes).Set(t.key(name), now.bytes))
	}
	return now, done, err
}

// pad keeps a row at its usual size, or at the one that it had.
func pad(s *v1.StoredLimit, had int) {
	config := s.GetLimit().GetConfig()
	size := baseBytes + rateBytes*len(config.GetRates())
	if config.Concurrency != nil {
		size += concurrencyBytes
	}
	size = max(size, had)
	s.Padding = nil
	s.Padding = make([]byte, max(size-proto.Size(s), 0))
	// The field's own tag and length have to fit too.
	for len(s.Padding) > 0 && proto.Size(s) > size {
		s.Padding = s.Padding[:len(s.Padding)-1]
	}
}
