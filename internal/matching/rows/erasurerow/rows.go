package erasurerow

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/guarded"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	space = keyspace.Erasures

	kindErasure, kindUnfinished, kindObjects = 'e', 'u', 'o'

	// PageObjects is how many names a page of objects has, except for the last.
	PageObjects = 1000
)

// Home is the partition whose owner drives all erasures. It is never loaded.
var Home = routing.Root("_all", "_erasures")

var hash = keyspace.HashString("_erasures")

// Name identifies an erasure.
type Name struct{ Namespace, ID string }

// NameOf returns that of an erasure.
func NameOf(e *v1.Erasure) Name { return Name{e.GetNamespace(), e.GetId()} }

func (n Name) key(kind byte) []byte { return fmt.Appendf(nil, "%c%s\x00%s", kind, n.Namespace, n.ID) }

func (n Name) objectsKey(page int64) []byte {
	return binary.BigEndian.AppendUint32(append(n.key(kindObjects), 0), uint32(page))
}

// Table reads and writes the rows.
type Table struct{ views.Store }

func (t Table) rows() guarded.Rows { return guarded.Rows{Store: t.Store, Space: space, Hash: hash} }

// guard begins a write that takes effect if the row of an erasure is as given.
func (t Table) guard(n Name, row []byte) guarded.Write { return t.rows().If(n.key(kindErasure), row) }

func decode(row []byte) (*v1.StoredErasure, error) {
	s := &v1.StoredErasure{}
	if proto.Unmarshal(row, s) != nil || s.GetErasure() == nil {
		return nil, rows.Corrupt("erasure")
	}
	return s, nil
}

// Get returns an erasure, or nil.
func (t Table) Get(ctx context.Context, n Name) (*v1.StoredErasure, error) {
	row, err := t.rows().Get(ctx, n.key(kindErasure))
	if len(row) == 0 {
		return nil, err
	}
	return decode(row)
}

// List returns the erasures of a namespace, the newest first.
func (t Table) List(ctx context.Context, namespace string) ([]*v1.Erasure, error) {
	all, err := guarded.Read(ctx, t.rows(), func(v *storage.View) (all []*v1.Erasure, bad error) {
		from := Name{Namespace: namespace}.key(kindErasure)
		err := v.Scan(space, from, append(bytes.Clone(from), 0xff), false, func(_, row []byte) bool {
			var s *v1.StoredErasure
			s, bad = decode(row)
			all = append(all, s.GetErasure())
			return bad == nil
		})
		return all, cmp.Or(err, bad)
	})
	slices.SortFunc(all, func(a, b *v1.Erasure) int { return strings.Compare(Place(a), Place(b)) })
	return all, err
}

// Place returns a text by which newer erasures sort first.
func Place(e *v1.Erasure) string {
	return fmt.Sprintf("%016x%s", math.MaxInt64-e.GetStartedAt().AsTime().UnixNano(), e.GetId())
}

// Unfinished returns the erasures of all namespaces that have not ended.
func (t Table) Unfinished(ctx context.Context) ([]Name, error) {
	return guarded.Read(ctx, t.rows(), func(v *storage.View) (names []Name, _ error) {
		err := v.Scan(space, []byte{kindUnfinished}, []byte{kindUnfinished + 1}, false, func(key, _ []byte) bool {
			namespace, id, _ := strings.Cut(string(key[1:]), "\x00")
			names = append(names, Name{namespace, id})
			return true
		})
		return names, err
	})
}

// Objects returns a page of the objects of an erasure.
func (t Table) Objects(ctx context.Context, n Name, page int64) ([]string, error) {
	row, err := t.rows().Get(ctx, n.objectsKey(page))
	objects := &v1.StoredObjects{}
	if proto.Unmarshal(row, objects) != nil {
		return nil, rows.Corrupt("objects of an erasure")
	}
	return objects.GetNames(), err
}

// Edit stores what change makes of an erasure, and returns that. change gets nil for one that does not exist, and may run more than once.
// If it returns nil, there is nothing to store.
func (t Table) Edit(ctx context.Context, n Name, change func(*v1.StoredErasure) (*v1.StoredErasure, error)) (*v1.StoredErasure, error) {
	for {
		old, err := t.rows().Get(ctx, n.key(kindErasure))
		var s *v1.StoredErasure
		if len(old) > 0 {
			s, err = decode(old)
		}
		if err == nil {
			s, err = change(s)
		}
		if err != nil || s == nil {
			return nil, err
		}
		row, err := proto.MarshalOptions{Deterministic: true}.Marshal(s)
		if err != nil || bytes.Equal(row, old) {
			return s, err
		}
		var unfinished []byte
		if s.GetErasure().GetEndedAt() == nil {
			unfinished = []byte{rows.FormatV1}
		}
		w := t.guard(n, old).Set(n.key(kindErasure), row).Set(n.key(kindUnfinished), unfinished)
		if done, err := t.rows().Apply(ctx, w); done || err != nil {
			return s, err
		}
	}
}

// PutObjects stores the objects of an erasure, unless skip reports that another node has.
func (t Table) PutObjects(ctx context.Context, n Name, names []string, skip func(*v1.Erasure) bool) error {
	for page := 0; page*PageObjects < len(names); {
		old, err := t.rows().Get(ctx, n.key(kindErasure))
		if err != nil || len(old) == 0 {
			return err
		}
		if s, err := decode(old); err != nil || skip(s.GetErasure()) {
			return err
		}
		row, err := proto.Marshal(&v1.StoredObjects{Names: names[page*PageObjects : min((page+1)*PageObjects, len(names))]})
		if err != nil {
			return err
		}
		done, err := t.rows().Apply(ctx, t.guard(n, old).Set(n.objectsKey(int64(page)), row))
		if err != nil {
			return err
		}
		if done {
			page++
		}
	}
	return nil
}

// Forget deletes an erasure that has ended.
func (t Table) Forget(ctx context.Context, e *v1.Erasure) error {
	n := NameOf(e)
	old, err := t.rows().Get(ctx, n.key(kindErasure))
	if err != nil {
		return err
	}
	w := t.guard(n, old).Set(n.key(kindErasure), nil).Set(n.key(kindUnfinished), nil)
	for page := int64(0); page*PageObjects < e.GetObjects(); page++ {
		w = w.Set(n.objectsKey(page), nil)
	}
	_, err = t.rows().Apply(ctx, w)
	return err
}
