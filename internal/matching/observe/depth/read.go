package depth

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// fnRead reads a page of the queues and partitions in a bucket.
//
//	arguments   version 1 | wall clock in unix nanoseconds 8 | highest cost 4 | start
//	result      version 1 | cost 4 | length of next 2 | next | items
//	item        length of key 2 | key | flags 1 | polled partitions 2 | known partitions 2 | rate limit 8 | concurrency 4, for a queue
//	            length of key 2 | key | flags 1 | until 8 | ready 8 | delayed 8 | retrying 8 | leased 8 | dead 8 | held 8 | oldest 8 | held since 8, for a partition
//	            followed by kept tasks 8 | their bytes 8, if it has flagKept
//
// start is where the page begins: a space and a key, or nothing for the beginning of the bucket. next is where the next
// page does, or nothing if this is the last one. The cost is about how many rows were read. Partitions without tasks or
// recent ids are left out, or are bare if workers have used them or they keep something. until is when the item may change
// without a write. With a highest cost of oneRow, the page has only the row at start.
//
// The two kinds of items differ in their keys, which are those of the rows: only a queue's has a NUL.
const fnRead = "matching.depth"

// readVersion is that of arguments and result. Nodes of another version are refused; they are there only during an
// upgrade.
const readVersion = 9

// keptVersion is a version of the arguments only. It also asks for what is kept of completed tasks.
const keptVersion = 10

const (
	flagPaused     = 1  // of a queue
	flagNeedsOwner = 2  // of a partition; see rows.Tally
	flagLetters    = 4  // of a partition; see rows.Use
	flagWorked     = 8  // likewise
	flagBare       = 16 // of a partition without tasks or ids, whose item lacks the numbers from ready to held since
	flagKept       = 32 // of a partition that keeps completed tasks; only for keptVersion
)

const oneRow = 1<<31 - 1

// RegisterFunctions adds the functions of this package to a store's registry. The functions that write the row of a queue
// or the meta row of a partition must call written with its key.
func RegisterFunctions(reg *storage.Registry) (written func(key []byte)) {
	j := newJournal()
	reg.RegisterRead(fnChanges, func(_ *storage.View, args []byte) ([]byte, error) { return j.changes(args) })
	reg.RegisterRead(fnRead, func(v *storage.View, args []byte) ([]byte, error) { return read(v, args, time.Now().UnixNano()) })
	reg.RegisterSetRead(fnOccupied, occupied)
	return j.note
}

func readArgs(wall int64, limit int, start []byte) []byte {
	a := binary.BigEndian.AppendUint64([]byte{keptVersion}, uint64(wall))
	a = binary.BigEndian.AppendUint32(a, uint32(limit))
	return append(a, start...)
}

// read answers a call. now is a time after the view was made. By the caller's time, which is earlier, the tasks that have
// been redriven since would seem to be delayed.
func read(v rows.View, args []byte, now int64) ([]byte, error) {
	r := rows.Reader{Rest: args}
	version, wall, limit, start := r.Byte(), int64(r.U64()), int(r.U32()), r.Rest
	if r.Bad || version != readVersion && version != keptVersion {
		return nil, rows.Corrupt("arguments of " + fnRead)
	}
	// The caller has the cluster's time. A later one that no delay explains is that of a wrong clock.
	if now > wall && now-wall <= int64(2*clustertime.Tolerance) {
		wall = now
	}
	p := pager{view: v, wall: wall, limit: limit, end: []byte{0xff}, kept: version == keptVersion}
	if len(start) == 0 {
		start = []byte{byte(rows.SpaceQueues)}
	}
	if limit == oneRow {
		p.end = append(slices.Clone(start[1:]), 0)
	}
	var err error
	if shard.Space(start[0]) == rows.SpaceQueues {
		if err = p.queues(start[1:]); err == nil && p.next == nil && limit != oneRow {
			err = p.partitions(nil)
		}
	} else {
		err = p.partitions(start[1:])
	}
	if err != nil {
		return nil, err
	}
	out := binary.BigEndian.AppendUint32([]byte{readVersion}, uint32(p.cost))
	return append(appendKey(out, p.next), p.items...), nil
}

// pager collects a page.
type pager struct {
	view  rows.View
	wall  int64
	limit int // of the cost
	cost  int
	end   []byte // of the keys; those of both spaces begin with a namespace
	next  []byte
	items []byte
	kept  bool // see keptVersion
}

func appendKey(b, key []byte) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(key))), key...)
}

// full reports whether the page ends before a row.
func (p *pager) full(space shard.Space, key []byte) bool {
	// A page always has a row, or the next one would begin where this one did.
	if p.cost == 0 || p.cost < p.limit {
		return false
	}
	p.next = append([]byte{byte(space)}, key...)
	return true
}

func (p *pager) queues(from []byte) error {
	var bad error
	err := p.view.Scan(rows.SpaceQueues, from, p.end, false, func(key, value []byte) bool {
		if p.full(rows.SpaceQueues, key) {
			return false
		}
		p.cost++
		q, err := queuerow.Decode(value)
		if bad = err; bad != nil {
			return false
		}
		var flags byte
		if q.GetPaused() {
			flags = flagPaused
		}
		p.items = append(appendKey(p.items, key), flags)
		p.items = binary.BigEndian.AppendUint16(p.items, uint16(queuerow.CountsOf(q).GetRead()))
		p.items = binary.BigEndian.AppendUint16(p.items, uint16(queuerow.KnownPartitions(q)))
		p.items = appendLimits(p.items, q.GetConfig())
		return true
	})
	if err == nil {
		err = bad
	}
	return err
}

// metasAtOnce is how many partitions with tasks are collected before their other rows are read. A scan cannot be
// interrupted by another one.
const metasAtOnce = 64

func (p *pager) partitions(from []byte) error {
	type found struct {
		key  []byte
		meta rows.Meta
	}
	for more := true; more && p.next == nil; {
		more = false
		var batch []found
		var bad error
		err := p.view.Scan(rows.SpaceMeta, from, p.end, false, func(key, value []byte) bool {
			if len(batch) == metasAtOnce {
				more, from = true, append([]byte(nil), key...)
				return false
			}
			if p.full(rows.SpaceMeta, key) {
				return false
			}
			p.cost++
			var m rows.Meta
			if bad = m.Decode(value); bad != nil {
				return false
			}
			if m.Counts.Tasks() > 0 {
				batch = append(batch, found{append([]byte(nil), key...), m})
			} else if m.Young(p.wall) {
				p.partition(key, &m, rows.Tally{Until: rows.Never}, 0)
			} else if m.Use(p.wall).Worked {
				// The other partitions of its queue may never have seen a worker.
				p.item(key, &m, flagWorked|flagBare, m.UseUntil(p.wall))
			} else if p.keeps(&m) {
				p.item(key, &m, flagBare, rows.Never)
			}
			return true
		})
		if err == nil {
			err = bad
		}
		if err != nil {
			return err
		}
		for i := range batch {
			t, err := rows.TallyTasks(p.view, &batch[i].meta, p.wall)
			if err != nil {
				return err
			}
			heldSince, cost, err := rows.HeldSince(p.view, &batch[i].meta, p.wall)
			if err != nil {
				return err
			}
			p.cost += cost
			p.partition(batch[i].key, &batch[i].meta, t, heldSince)
		}
	}
	return nil
}

// partition adds the item of a partition.
func (p *pager) partition(key []byte, m *rows.Meta, t rows.Tally, heldSince int64) {
	u := m.Use(p.wall)
	p.cost += t.Cost
	var flags byte
	if t.NeedsOwner || t.Overdue {
		flags = flagNeedsOwner
	}
	if u.Letters {
		flags |= flagLetters
	}
	if u.Worked {
		flags |= flagWorked
	}
	p.item(key, m, flags, min(t.Until, m.UseUntil(p.wall)), t.Ready, t.Delayed, t.Retrying, t.Leased, t.Dead, t.Held, t.Oldest, heldSince)
}

func (p *pager) keeps(m *rows.Meta) bool { return p.kept && m.Kept.Tasks > 0 }

func (p *pager) item(key []byte, m *rows.Meta, flags byte, numbers ...int64) {
	if p.keeps(m) {
		flags |= flagKept
		numbers = append(numbers, m.Kept.Tasks, m.Kept.LimitedBytes())
	}
	p.items = append(appendKey(p.items, key), flags)
	for _, n := range numbers {
		p.items = binary.BigEndian.AppendUint64(p.items, uint64(n))
	}
}
