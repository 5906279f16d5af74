package matchingtest

import (
	"bytes"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (f *Fixture) Repair(queue string, fix bool) (last *v1.RepairReport) {
	f.Helper()
	require.NoError(f, f.RepairQueue(f.Ctx, &v1.RepairQueueRequest{Queue: queue, Fix: fix}, func(r *v1.RepairQueueResponse) error {
		last = r.GetReport()
		return nil
	}))
	return last
}

// RepairFixture is a partition with five tasks, whose rows a test damages.
type RepairFixture struct {
	*Fixture
	ID      routing.Partition
	Meta    rows.Meta
	Rows    map[storage.Space][]rows.Change
	changes []rows.Change
}

// Hold reads the rows and calls fn, while not even background work can load the partition.
func (p *RepairFixture) Hold(fn func()) {
	require.NoError(p, p.WhileUnloaded(p.Ctx, p.ID, func() error { p.readAll(); fn(); return nil }))
}

func (p *RepairFixture) readAll() {
	var err error
	p.Meta, _, err = p.StoredMeta(p.Ctx, p.ID)
	require.NoError(p, err)
	for _, space := range rows.PartitionSpaces {
		p.Rows[space], err = views.Rows(p.Ctx, p.Router, p.BucketOf(p.ID), router.CallMR, func(v *storage.View) (all []rows.Change, err error) {
			err = v.Scan(space, p.Key(""), rows.UIDEnd(p.Meta.UID), false, func(key, value []byte) bool {
				all = append(all, rows.Change{Space: space, Key: bytes.Clone(key), Value: bytes.Clone(value)})
				return true
			})
			return all, err
		})
		require.NoError(p, err)
	}
}

func (p *RepairFixture) Key(rest string) []byte { return append(rows.UIDEnd(p.Meta.UID-1), rest...) }

func (p *RepairFixture) Put(space storage.Space, key, value []byte) {
	p.changes = append(p.changes, rows.Change{Space: space, Key: key, Value: value})
}

// Damage writes the changes and the meta row.
func (p *RepairFixture) Damage() {
	var b rows.Batch
	b.Begin(p.ID.Hash(), p.Meta.UID, p.Meta.RangeID, p.ID.Key())
	for _, c := range p.changes {
		b.Change(c)
	}
	p.Meta.Batch++
	b.Seal(&p.Meta)
	_, err := p.Router.Call(p.Ctx, p.BucketOf(p.ID), router.CallRW, fence.Write, b.Args)
	require.NoError(p, err)
}
