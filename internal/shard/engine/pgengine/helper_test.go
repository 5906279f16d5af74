package pgengine

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// list is a machine that appends the arguments of "add" to a list in bucket 1. "clear" empties it, and "note" writes to bucket 0.
type list struct {
	note atomic.Value
}

var (
	lengthKey = []byte{0, 0, 0, 1, 1}
	noteKey   = []byte{0, 0, 0, 0, 1}
)

func itemKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{0, 0, 0, 1, 2}, n) }

func (l *list) Reset(r engine.Reader) error {
	v, _, err := r.Get(noteKey)
	l.note.Store(string(v))
	return err
}

func (l *list) Apply(tx engine.Tx, cmd *engine.Command) ([]byte, error) {
	put := func(key, value []byte) {
		k, v := tx.Put(len(key), len(value))
		copy(k, key)
		copy(v, value)
	}
	switch cmd.Function {
	case "note":
		put(noteKey, cmd.Args)
		l.note.Store(string(cmd.Args))
	case "clear":
		tx.DeleteRange(itemKey(0), itemKey(1<<63))
	case "add":
		n := uint64(0)
		v, ok, err := tx.Get(lengthKey)
		if err != nil {
			return nil, err
		}
		if ok {
			n = binary.BigEndian.Uint64(v)
		}
		put(lengthKey, binary.BigEndian.AppendUint64(nil, n+1))
		put(itemKey(n), cmd.Args)
	default:
		return nil, engine.Fatal(errors.New("unknown function"))
	}
	return nil, nil
}

// member is an engine in a test.
type member struct {
	*Engine
	t    *testing.T
	list *list
}

func fresh(t *testing.T, url string) pgdb.Config {
	return pgdb.Config{URL: url, Schema: pgtest.Schema(t)}
}

// options are for a member that reacts quickly. Mastership may then change by itself on a busy machine.
func options(t *testing.T, db pgdb.Config, name string) Options {
	return Options{
		Database: db, Machine: new(list), ClusterID: "c", ReplicaSet: "s", BucketCount: 8, Name: name, Silence: 500 * time.Millisecond,
		MemTableBytes: 4 << 20, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", name),
	}
}

// longTimeouts keeps a member from ever taking over by itself, or giving up.
func longTimeouts(o *Options) { o.Silence = time.Hour }

func join(t *testing.T, db pgdb.Config, name string, change ...func(*Options)) *member {
	t.Helper()
	o := options(t, db, name)
	for _, c := range change {
		c(&o)
	}
	e, err := Open(t.Context(), o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close(context.Background())) })
	list, _ := o.Machine.(*list)
	return &member{e, t, list}
}

func bootstrap(t *testing.T, db pgdb.Config, name string, change ...func(*Options)) *member {
	t.Helper()
	m := join(t, db, name, change...)
	require.NoError(t, m.Bootstrap(t.Context(), nil))
	return m
}

func (m *member) start(function, args string) <-chan error {
	done := make(chan error, 1)
	cmd := engine.Command{Function: function, Bucket: 1, Args: []byte(args)}
	if function == "note" {
		cmd.Bucket = 0
	}
	m.Propose(cmd, func(_ []byte, err error) { done <- err })
	return done
}

// must repeats a command for as long as it certainly has had no effect.
func (m *member) must(function, args string) {
	m.t.Helper()
	var err error
	await.True(m.t, "a command is taken", func() bool {
		err = <-m.start(function, args)
		return !errors.Is(err, shard.NonMaster)
	})
	require.NoError(m.t, err)
}

// items waits until the member is the master, and reads the list.
func (m *member) items() (all []string) {
	m.t.Helper()
	await.True(m.t, "the list is read", func() bool {
		all = nil
		return m.ReadBarrier(m.t.Context()) == nil && m.View(m.t.Context(), func(r engine.Reader) error { return scan(r, &all) }) == nil
	})
	return all
}

func scan(r engine.Reader, all *[]string) error {
	return r.Scan(itemKey(0), itemKey(1<<63), false, func(_, v []byte) bool {
		*all = append(*all, string(v))
		return true
	})
}

func (m *member) await(state engine.State) {
	m.t.Helper()
	await.True(m.t, fmt.Sprint(m.self.ID, " is ", state), func() bool { return m.Status().State == state })
}

// warns waits for a warning with this code and text.
func (m *member) warns(code shard.Code, text string) {
	m.t.Helper()
	await.NoError(m.t, "the warning says "+text, func() error {
		if s := m.Status(); s.WarningCode != code || !strings.Contains(s.Warning, text) {
			return fmt.Errorf("%v: %s", s.WarningCode, s.Warning)
		}
		return nil
	})
}

func (m *member) acceptLoss() {
	m.t.Helper()
	s, err := m.db.Store(m.t.Context())
	require.NoError(m.t, err)
	require.NoError(m.t, m.db.AcceptLoss(m.t.Context(), s))
}

// crash stops a member without a word to the database.
func (m *member) crash() { m.fail(errors.New("crash")) }

func query[T any](t *testing.T, db pgdb.Config, sql string) (v T) {
	t.Helper()
	require.NoError(t, pgtest.Query(db.URL, strings.ReplaceAll(sql, "@.", db.Schema+"."), &v))
	return v
}

func execute(t *testing.T, db pgdb.Config, sql string) {
	t.Helper()
	require.NoError(t, pgtest.Exec(db.URL, strings.ReplaceAll(sql, "@.", db.Schema+".")))
}

func connect(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// noise returns text that cannot be compressed.
func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return string(b)
}
