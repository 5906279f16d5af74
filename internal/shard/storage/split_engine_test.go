package storage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// scriptEngine is a map that applies commands at once. As long as it is no master, nothing runs
// in the background.
type scriptEngine struct {
	engine.Engine
	master atomic.Bool
	rows   map[string]string
	count  uint32
	m      engine.Machine
}

type scriptReader map[string]string

func (r scriptReader) Get(key []byte) ([]byte, bool, error) {
	v, ok := r[string(key)]
	return []byte(v), ok, nil
}

func (r scriptReader) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	keys := slices.Sorted(maps.Keys(r))
	if reverse {
		slices.Reverse(keys)
	}
	for _, k := range keys {
		if k >= string(from) && k < string(to) && !fn([]byte(k), []byte(r[k])) {
			break
		}
	}
	return nil
}

// scriptTx notes writes and carries them out in their order.
type scriptTx struct {
	scriptReader
	todo []func(map[string]string)
}

func (t *scriptTx) Put(keyLen, valueLen int) (key, value []byte) {
	key, value = make([]byte, keyLen), make([]byte, valueLen)
	t.todo = append(t.todo, func(m map[string]string) { m[string(key)] = string(value) })
	return key, value
}

func (t *scriptTx) Delete(keyLen int) (key []byte) {
	key = make([]byte, keyLen)
	t.todo = append(t.todo, func(m map[string]string) { delete(m, string(key)) })
	return key
}

func (t *scriptTx) DeleteRange(from, to []byte) {
	f, e := string(from), string(to)
	t.todo = append(t.todo, func(m map[string]string) {
		maps.DeleteFunc(m, func(k, _ string) bool { return k >= f && k < e })
	})
}

func (*scriptTx) Flush() error  { return nil }
func (*scriptTx) ExpectTables() {}
func (*scriptTx) Ingest() error { return errors.ErrUnsupported }

func (*scriptTx) Freeze() (engine.Reader, func() error, error) {
	return nil, nil, errors.ErrUnsupported
}

func (e *scriptEngine) Propose(cmd engine.Command, done func([]byte, error)) {
	tx := &scriptTx{scriptReader: maps.Clone(e.rows)}
	cmd.Time = time.Now()
	result, err := e.m.Apply(tx, &cmd)
	if err == nil {
		for _, do := range tx.todo {
			do(e.rows)
		}
	}
	done(result, err)
}

func (e *scriptEngine) View(_ context.Context, fn func(engine.Reader) error) error {
	return fn(scriptReader(maps.Clone(e.rows)))
}

func (*scriptEngine) LeaseBarrier(context.Context) error { return nil }

func (*scriptEngine) CaughtUp() error { return nil }

func (*scriptEngine) ReadBarrier(context.Context) error { return nil }

func (e *scriptEngine) BucketCount() uint32 { return e.count }

func (*scriptEngine) Close(context.Context) error { return nil }

func (e *scriptEngine) Status() engine.Status {
	if e.master.Load() {
		return engine.Status{State: engine.Master}
	}
	return engine.Status{State: engine.Replica}
}

// restart makes the storage know what a new one would know of the rows.
func (e *scriptEngine) restart(t *testing.T, rows map[string]string) {
	t.Helper()
	e.rows = maps.Clone(rows)
	if err := e.m.Reset(scriptReader(e.rows)); err != nil {
		t.Fatal(err)
	}
}

func openScript(t *testing.T, count uint32) (*Storage, *scriptEngine) {
	t.Helper()
	reg := NewRegistry()
	reg.Register("range", func(tx *Tx, args []byte) ([]byte, error) {
		return nil, tx.DeleteRange(SpaceKV, args[:1], args[1:])
	})
	// A row that is put, a range that may have it, and one that is put again.
	reg.Register("mix", func(tx *Tx, args []byte) ([]byte, error) {
		return nil, errors.Join(tx.Put(SpaceKV, uint32(args[0]), args[1:2], []byte("1")), tx.DeleteRange(SpaceKV, args[1:2], nil),
			tx.Put(SpaceKV, uint32(args[3]), args[2:3], []byte("2")))
	})
	reg.Register("undo", func(tx *Tx, args []byte) ([]byte, error) {
		return nil, errors.Join(tx.Put(SpaceKV, uint32(args[0]), args[1:2], []byte("1")), tx.Delete(SpaceKV, args[1:2]))
	})
	reg.Register("drop", func(tx *Tx, args []byte) ([]byte, error) { return nil, tx.Delete(SpaceKV, args) })
	reg.Register("list", func(tx *Tx, _ []byte) ([]byte, error) {
		var out []byte
		err := tx.Scan(SpaceKV, nil, nil, false, func(key, value []byte) bool {
			out = append(append(out, key...), value...)
			return true
		})
		return out, err
	})
	e := &scriptEngine{rows: map[string]string{}, count: count}
	s, err := Open(testContext(t), Options{Registry: reg, BucketCount: count, ReplicaSet: "a",
		OpenEngine: func(_ context.Context, m engine.Machine) (engine.Engine, error) {
			e.m = m
			return e, m.Reset(scriptReader(e.rows))
		}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s, e
}

func (*scriptEngine) NoRoom() bool { return false }

func (*scriptEngine) Shortage() uint64 { return 0 }
