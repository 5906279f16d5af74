package storage

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// A cut is a snapshot of the master's rows, which a backup reads. The caller begins one in every replica set, and only then
// confirms them. A confirmation proves that the rows have not changed since the beginning. So there was a moment, after the
// last beginning and before the first confirmation, at which all replica sets had exactly the rows of their snapshots.

const (
	// MaxCutHold limits how long a cut holds back writes.
	MaxCutHold = 2 * time.Second
	// CutIdle is how long a cut outlives its last use. Until it ends, deleted rows remain on the disk.
	CutIdle = time.Minute
	// maxCuts limits the cuts of a member.
	maxCuts = 8
	// cutPage is roughly how many bytes one read returns. It is small, so that no read occupies a processor for long.
	cutPage = 256 << 10
)

// cuts are those of this member.
type cuts struct {
	gate writeGate
	// changes counts everything that may have changed the rows.
	changes atomic.Uint64

	mu     sync.Mutex
	all    map[uint64]*heldCut
	closed bool
}

type heldCut struct {
	changes  uint64 // as of the snapshot
	openGate func()
	expiry   *time.Timer
	reading  sync.Mutex
	view     *heldView // nil once the cut has ended
}

// BeginCut takes a snapshot, and holds back writes until ConfirmCut or EndCut, but no longer than hold.
func (s *Storage) BeginCut(ctx context.Context, id uint64, hold time.Duration) (_ *v1.BeginCutResponse, err error) {
	if err := s.Fenced(); err != nil {
		return nil, err
	}
	s.EndCut(id) // of an attempt whose reply was lost
	c := &heldCut{openGate: s.cuts.gate.hold(s.eng)}
	time.AfterFunc(min(hold, MaxCutHold), c.openGate)
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, MaxCutHold)
	defer cancel()
	// Rows become visible a little after they are counted, but before a later command is done.
	for quiet := false; !quiet; quiet = c.changes == s.cuts.changes.Load() {
		c.changes = s.cuts.changes.Load()
		if _, err := wait(ctx, func(done func([]byte, error)) { s.eng.Propose(engine.Command{Function: fnNothing}, done) }); err != nil {
			return nil, err
		}
	}
	resp := &v1.BeginCutResponse{BucketCount: s.opts.BucketCount, FeatureLevel: uint32(s.Level())}
	if split := s.splits.state.Load(); split != nil {
		if resp.BucketCount = split.count; split.phase == splitting {
			return nil, &shard.Error{Code: shard.SplitIsInProgress, ReplicaSet: s.opts.ReplicaSet, Reason: "bucket_count is being doubled; retry after: switchyard shard split finish"}
		}
	}
	if s.metadata.restore.Load() != 0 {
		return nil, ErrRestoring
	}
	for b := shard.BucketID(1); uint32(b) <= resp.GetBucketCount(); b++ {
		if row := s.table.row(b); row.State != shard.Absent {
			resp.Buckets = append(resp.Buckets, &v1.BeginCutResponse_Bucket{Id: uint32(b), State: uint32(row.State), Transfer: row.Transfer})
		}
	}
	if c.view, err = s.hold(ctx); err != nil {
		return nil, err
	}
	return resp, s.cuts.add(id, c)
}

// ConfirmCut lets writes go on. It returns nil if the rows are still those of the snapshot.
func (s *Storage) ConfirmCut(ctx context.Context, id uint64) error {
	c, err := s.cuts.use(id)
	if err != nil {
		return err
	}
	defer c.openGate()
	// Another master could have written rows that this member has not seen.
	if err := cmp.Or(s.checkMaster(ctx, 0), s.Fenced()); err != nil {
		return err
	}
	if s.cuts.changes.Load() != c.changes {
		return &shard.Error{Code: shard.OutOfSync, ReplicaSet: s.opts.ReplicaSet, Reason: "the rows changed while the snapshots were being taken"}
	}
	return nil
}

// ReadCut returns the first records whose keys are at least from and below to, and the key of the next one. Bodies take
// the places of their references, so the records are the same however a task is stored.
func (s *Storage) ReadCut(id uint64, from, to []byte) (rows, next []byte, err error) {
	c, err := s.cuts.use(id)
	if err != nil || bytes.Compare(from, to) >= 0 {
		return nil, nil, err
	}
	c.reading.Lock()
	defer c.reading.Unlock()
	if c.view == nil {
		return nil, nil, errNoCut
	}
	rows = make([]byte, 0, cutPage+cutPage/8)
	reader := referenceReader{r: c.view}
	err = reader.Scan(from, to, false, func(key, value []byte) bool {
		if len(key) >= prefixLen && Space(key[prefixLen-1]) == keyspace.Bodies {
			next = append(bytes.Clone(key[:prefixLen-1]), byte(keyspace.Bodies+1))
			return false
		}
		// A large row gets a page of its own, which then fits into a message as its write did.
		if len(rows) > 0 && len(rows)+len(key)+len(value) > cutPage {
			next = bytes.Clone(key)
			return false
		}
		rows = record.Record{Key: key, Value: value}.Append(rows)
		return true
	})
	return rows, next, err
}

// EndCut releases a cut, if it exists.
func (s *Storage) EndCut(id uint64) { s.cuts.end(id) }

var errNoCut = &shard.Error{Code: shard.OutOfSync, Reason: "the snapshot for the backup is gone, because the node has restarted or was not reached for a minute"}

func (x *cuts) add(id uint64, c *heldCut) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.closed:
		return &shard.Error{Code: shard.StoreClosed}
	case len(x.all) >= maxCuts || x.all[id] != nil:
		return &shard.Error{Code: shard.Overloaded, Reason: "too many backups are running; retry when one has ended"}
	case x.all == nil:
		x.all = map[uint64]*heldCut{}
	}
	x.all[id], c.expiry = c, time.AfterFunc(CutIdle, func() { x.end(id) })
	return nil
}

func (x *cuts) use(id uint64) (*heldCut, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := x.all[id]
	if c == nil {
		return nil, errNoCut
	}
	c.expiry.Reset(CutIdle)
	return c, nil
}

func (x *cuts) end(id uint64) {
	x.mu.Lock()
	c := x.all[id]
	delete(x.all, id)
	x.mu.Unlock()
	if c != nil {
		c.expiry.Stop()
		c.close()
	}
}

// close ends all cuts, because the engine waits for their snapshots, and prevents new ones.
func (x *cuts) close() {
	x.mu.Lock()
	x.closed = true
	ids := slices.Collect(maps.Keys(x.all))
	x.mu.Unlock()
	for _, id := range ids {
		x.end(id)
	}
}

func (c *heldCut) close() {
	c.openGate()
	c.reading.Lock()
	defer c.reading.Unlock()
	c.view.close()
	c.view = nil
}
