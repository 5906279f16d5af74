package partitiontest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Store holds rows in memory, in order. The zero value is empty. Take and Write do what the store's functions
// matching.take and matching.write do, so that an owner is fenced here as it is in a cluster.
type Store struct{ spaces [256]space }

// space holds the rows of one space in blocks of at most blockRows, so that a row is put into the
// middle without moving all that follow.
type space struct{ blocks [][]row }

type row struct {
	key   string
	value []byte
}

const blockRows = 512

// Why a write is refused.
var (
	ErrMoved = errors.New("another owner has taken the partition")
	ErrGap   = errors.New("the write before this one has not arrived")
)

// Take makes its caller the owner of a partition: it raises the range id. uid is for a partition that is new.
func (s *Store) Take(id routing.Partition, uid uint64) (rows.Meta, error) {
	m := rows.NewMeta(uid)
	if old, ok, _ := s.Get(rows.SpaceMeta, []byte(id.Key())); ok {
		if err := m.Decode(old); err != nil {
			return m, err
		}
	}
	m.RangeID++
	m.Batch = 0
	return m, s.Put(rows.SpaceMeta, []byte(id.Key()), m.Append(nil))
}

// Write carries out a batch, unless another owner has taken the partition or a write is missing.
func (s *Store) Write(args []byte) error {
	var w rows.Write
	if err := w.Decode(args); err != nil {
		return err
	}
	old, _, _ := s.Get(rows.SpaceMeta, w.Key)
	uid, rangeID, last, ok := rows.MetaIdentity(old)
	if !ok || uid != w.UID || rangeID != w.RangeID {
		return ErrMoved
	}
	if w.Batch != last+1 {
		return ErrGap
	}
	if err := s.Put(rows.SpaceMeta, w.Key, w.Meta); err != nil {
		return err
	}
	return w.Apply(writer{s})
}

// writer is a Store that does not follow references, like a transaction.
type writer struct{ *Store }

func (w writer) Get(space shard.Space, key []byte) ([]byte, bool, error) {
	value, ok := w.get(space, key)
	return value, ok, nil
}

// Meta is the row that stands for a partition.
func (s *Store) Meta(id routing.Partition) (m rows.Meta, err error) {
	old, _, _ := s.Get(rows.SpaceMeta, []byte(id.Key()))
	return m, m.Decode(old)
}

// find returns where a key is, or belongs.
func (s *space) find(key string) (block, i int, ok bool) {
	block, ok = slices.BinarySearchFunc(s.blocks, key, func(b []row, key string) int { return strings.Compare(b[0].key, key) })
	if ok {
		return block, 0, true
	}
	if block == 0 {
		return 0, 0, false
	}
	block--
	i, ok = slices.BinarySearchFunc(s.blocks[block], key, func(r row, key string) int { return strings.Compare(r.key, key) })
	return block, i, ok
}

// Get implements rows.View and rows.Writer.
func (s *Store) Get(space shard.Space, key []byte) ([]byte, bool, error) {
	value, ok := s.get(space, key)
	return s.follow(space, key, value), ok, nil
}

func (s *Store) get(space shard.Space, key []byte) ([]byte, bool) {
	sp := &s.spaces[space]
	b, i, ok := sp.find(string(key))
	if !ok {
		return nil, false
	}
	return sp.blocks[b][i].value, true
}

// follow returns the body that a row stands for, or else its own value.
func (s *Store) follow(space shard.Space, key, value []byte) []byte {
	if keyspace.IsReference(space, key, value) {
		if body, ok := s.get(rows.SpaceBodies, keyspace.AppendReferredKey(nil, key)); ok {
			return body
		}
	}
	return value
}

func (s *Store) Scan(space shard.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	return s.scan(space, from, to, reverse, func(key, value []byte) bool { return fn(key, s.follow(space, key, value)) })
}

func (s *Store) scan(space shard.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	sp := &s.spaces[space]
	if reverse {
		b, i, _ := sp.find(string(to))
		for ; b >= 0 && b < len(sp.blocks); b-- {
			for ; i > 0; i-- {
				if r := sp.blocks[b][i-1]; r.key < string(from) || !fn([]byte(r.key), r.value) {
					return nil
				}
			}
			if b > 0 {
				i = len(sp.blocks[b-1])
			}
		}
		return nil
	}
	b, i, _ := sp.find(string(from))
	for ; b < len(sp.blocks); b, i = b+1, 0 {
		for _, r := range sp.blocks[b][i:] {
			if r.key >= string(to) || !fn([]byte(r.key), r.value) {
				return nil
			}
		}
	}
	return nil
}

func (s *Store) Put(space shard.Space, key, value []byte) error {
	sp := &s.spaces[space]
	r := row{string(key), bytes.Clone(value)}
	b, i, ok := sp.find(r.key)
	switch {
	case ok:
		sp.blocks[b][i] = r
		return nil
	case len(sp.blocks) == 0:
		sp.blocks = append(sp.blocks, []row{r})
		return nil
	}
	rows := slices.Insert(sp.blocks[b], i, r)
	sp.blocks[b] = rows
	if len(rows) > blockRows {
		// Most keys grow, so the first of the two blocks is left nearly full.
		cut := blockRows * 7 / 8
		sp.blocks[b] = rows[:cut:cut]
		sp.blocks = slices.Insert(sp.blocks, b+1, slices.Clone(rows[cut:]))
	}
	return nil
}

func (s *Store) Delete(space shard.Space, key []byte) error {
	sp := &s.spaces[space]
	b, i, ok := sp.find(string(key))
	if !ok {
		return nil
	}
	if sp.blocks[b] = slices.Delete(sp.blocks[b], i, i+1); len(sp.blocks[b]) == 0 {
		sp.blocks = slices.Delete(sp.blocks, b, b+1)
	}
	return nil
}

func (s *Store) DeleteRange(space shard.Space, from, to []byte) error {
	var keys [][]byte
	_ = s.Scan(space, from, to, false, func(key, _ []byte) bool { keys = append(keys, key); return true })
	for _, key := range keys {
		_ = s.Delete(space, key)
	}
	return nil
}

// Count is how many rows a partition has in a space.
func (s *Store) Count(space shard.Space, uid uint64) (n int64) {
	_ = s.Scan(space, binary.BigEndian.AppendUint64(nil, uid), rows.UIDEnd(uid), false, func(_, _ []byte) bool { n++; return true })
	return n
}

// Select returns up to limit of the partition's stored tasks in some states.
func (r *Runner) Select(sources rows.Sources, limit int) []rows.Found {
	m, err := r.Queue.Store.Meta(r.ID)
	check(err)
	tasks, _, err := rows.Selection{Sources: sources, Before: m.NextSeq, Limit: limit}.Read(r.Queue.Store, &m)
	check(err)
	return tasks
}
