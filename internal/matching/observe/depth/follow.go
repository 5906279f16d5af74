package depth

import (
	"context"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	// manyQueues is the default of Options.Many.
	manyQueues = 2000
	// recountEvery is how often everything is read all the same, to find what no journal has, such as stranded partitions.
	recountEvery = time.Hour
	// recountFewEvery is the same for few queues, which are also all read whenever one has changed.
	recountFewEvery = 5 * time.Minute
	// costOfCall is what reading a single row costs besides the row.
	costOfCall = 20
	// changedShare is the part of all queues from which on it is cheaper to read them all.
	changedShare = 4
	// unsettled is how many of a journal's last writes may not be visible yet. They are read once more the next time.
	unsettled = 2048
)

// followed is how far the journal of a replica set has been read, and from where it is read the next time.
type followed struct{ last, next cursor }

// changed returns the keys of the queues that were written since the last call. ok is false if that is not known.
func (m *Monitor) changed(ctx context.Context) (keys map[string]bool, ok bool) {
	before := m.journals
	m.journals, keys, ok = map[string]followed{}, map[string]bool{}, true
	for b := shard.BucketID(1); b <= shard.BucketID(m.o.Router.BucketCount()); b++ {
		set, _ := m.o.Router.Route(b)
		if _, asked := m.journals[set]; asked {
			continue
		}
		f := before[set]
		result, err := m.o.Router.Call(ctx, b, router.CallMR, fnChanges, f.next.append([]byte{readVersion}))
		r := rows.Reader{Rest: result}
		version, last, complete := r.Byte(), cursor{r.U64(), r.U64()}, r.Byte() == 1
		for len(r.Rest) > 0 && !r.Bad {
			key := string(r.Bytes(int(r.U16())))
			if strings.Contains(key, "\x00") {
				keys[key] = true
			} else if id, ok := routing.ParseKey(key); ok && id.Sticky == "" {
				keys[keyOf(id)] = true
			}
		}
		if err != nil || r.Bad || version != readVersion {
			m.journals = nil
			return nil, false
		}
		next := cursor{last.journal, last.write - min(last.write, unsettled)}
		if last.journal == f.last.journal {
			next.write = max(next.write, f.last.write)
		}
		m.journals[set], ok = followed{last, next}, ok && complete
	}
	// The journal of a replica set that has lost its last bucket cannot be reached.
	return keys, ok && len(m.journals) == len(before)
}

// follow reads the queues again that were written, or that time has changed. It reports false if all must be read.
func (m *Monitor) follow(ctx context.Context, c *census, keys map[string]bool, now time.Time) (bool, error) {
	for key, until := range c.until {
		if until <= now.UnixNano() {
			keys[key] = true
		}
	}
	if len(keys) > len(c.queues)/changedShare {
		return false, nil
	}
	if len(c.queues) < m.o.Many && (len(keys) > 0 || now.Sub(m.countedAt) >= recountFewEvery) {
		return false, nil
	}
	c.ownerless = nil
	for key := range keys {
		before := c.take(key)
		read := func(b shard.BucketID, space shard.Space, key string) error {
			// A replica may not have the write yet.
			_, err := m.page(ctx, c, b, router.CallMR, readArgs(now.UnixNano(), oneRow, append([]byte{byte(space)}, key...)), costOfCall)
			return err
		}
		buckets := m.o.Router.BucketCount()
		if err := read(shard.BucketOf(shard.MPCRC32String(before.namespace), buckets), rows.SpaceQueues, key); err != nil {
			return false, err
		}
		for n := range max(c.get(key).known, before.withIDs) {
			id := routing.Root(before.namespace, before.name).Sibling(n)
			if err := read(shard.BucketOf(id.Hash(), buckets), rows.SpaceMeta, id.Key()); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}
