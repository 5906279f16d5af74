package storage

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// On full disks, users may delete and replace their rows, but not add to them. Only running a function shows which it does. So the
// master first makes a dry run, whose writes it measures and discards. A call that is refused never reaches the log, and no member's
// disk has a say in what a logged command does.

func (s *Storage) errDiskFull(bucket shard.BucketID) error {
	return &shard.Error{Code: shard.DiskFull, Bucket: bucket, ReplicaSet: s.opts.ReplicaSet, Reason: "only writes that add no data are accepted"}
}

// masterIsFull is false on a replica, which has to send its callers to the master instead.
func (s *Storage) masterIsFull() bool { return s.NoRoom() && s.eng.Status().State == engine.Master }

// checkGrowth refuses a call that would add to full disks.
func (s *Storage) checkGrowth(bucket shard.BucketID, name string, fn WriteFunc, args []byte) error {
	if !s.masterIsFull() || !s.table.load(bucket).state().CanRead() {
		return nil
	}
	return s.measure(bucket, func(d *dryRun) error {
		_, err := guarded(bucket, name, fn, d.open(bucket, nil), args)
		return err
	})
}

// checkSetGrowth is checkGrowth for a call on many buckets.
func (s *Storage) checkSetGrowth(m *Map) error {
	if !s.masterIsFull() {
		return nil
	}
	return s.measure(0, func(d *dryRun) error {
		var txs []*Tx
		for _, b := range m.candidates() {
			if s.table.load(b).state().CanRead() {
				tx := d.open(b, m.BucketArgs[uint32(b)])
				txs = append(txs, tx)
				tx.first = txs[0]
			}
		}
		_, err := guarded(0, m.Function, s.opts.Registry.setWrites[m.Function], txs, m.Args)
		return err
	})
}

// measure returns an error if call succeeds and adds data. One that fails gets its error from its place in the log.
func (s *Storage) measure(bucket shard.BucketID, call func(*dryRun) error) error {
	return s.eng.View(context.Background(), func(r engine.Reader) error {
		s.dataCalls.Lock()
		defer s.dataCalls.Unlock()
		d := &dryRun{rows: r}
		if succeeded := call(d) == nil; !succeeded {
			return nil
		}
		grows, err := d.grows()
		if grows {
			return s.errDiskFull(bucket)
		}
		return err
	})
}

// dryRun takes the writes of a function in place of the engine.
type dryRun struct {
	engine.Tx // nil, since functions reach only the methods below
	rows      engine.Reader
	writes    []dryWrite
	ranges    [][2]string
}

// dryWrite has the size of a row after a write, which is 0 for a deletion.
type dryWrite struct {
	key  []byte
	size int
}

func (d *dryRun) open(bucket shard.BucketID, args []byte) *Tx {
	return &Tx{rows: rows{r: d.rows, bucket: bucket, args: args}, tx: d, time: time.Now()}
}

func (d *dryRun) Put(keyLen, valueLen int) (key, value []byte) {
	key = make([]byte, keyLen)
	d.writes = append(d.writes, dryWrite{key, keyLen + valueLen})
	return key, make([]byte, valueLen)
}

func (d *dryRun) Delete(keyLen int) []byte {
	key := make([]byte, keyLen)
	d.writes = append(d.writes, dryWrite{key: key})
	return key
}

func (d *dryRun) DeleteRange(from, to []byte) {
	d.ranges = append(d.ranges, [2]string{string(from), string(to)})
}

// grows reports whether the writes add more bytes than they replace and delete.
func (d *dryRun) grows() (bool, error) {
	sizes := map[string]int{}
	for _, w := range d.writes {
		sizes[string(w.key)] = w.size
	}
	growth := 0
	for key, size := range sizes {
		old, found, err := d.rows.Get([]byte(key))
		if err != nil {
			return false, err
		}
		growth += size
		if found {
			growth -= len(key) + len(old)
		}
	}
	for _, r := range d.ranges {
		err := d.rows.Scan([]byte(r[0]), []byte(r[1]), false, func(key, value []byte) bool {
			if _, counted := sizes[string(key)]; !counted {
				growth -= len(key) + len(value)
			}
			return growth > 0
		})
		if err != nil {
			return false, err
		}
	}
	return growth > 0, nil
}
