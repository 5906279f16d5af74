package enginetest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Open opens an engine that is the only member of its group.
type Open func(ctx context.Context, m engine.Machine) (engine.Engine, error)

// Run runs all tests. place returns a function that opens an engine in a place of its own: empty at
// first, and when it is called again after a close, with what was there if keeps is set.
func Run(t *testing.T, keeps bool, place func(t *testing.T) Open) {
	for _, c := range []struct {
		name string
		test func(*fixture)
	}{
		{"rows are visible when a command is done", (*fixture).visible},
		{"commands are applied in their order", (*fixture).order},
		{"a failed command leaves nothing", (*fixture).failures},
		{"rows and ranges are deleted", (*fixture).deletions},
		{"a view is of one moment", (*fixture).views},
		{"a scan goes both ways", (*fixture).scans},
		{"the only member is the master", (*fixture).master},
		{"a close waits for what is in flight", (*fixture).closes},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(start(t, place(t))) })
	}
	if keeps {
		t.Run("rows are there after a restart", func(t *testing.T) {
			open := place(t)
			f := start(t, open)
			f.must("add", "a")
			if err := f.e.Close(f.ctx); err != nil {
				t.Fatal(err)
			}
			f = start(t, open)
			// The machine is told by a reset what there is, or by the commands that follow it.
			if n := f.m.found + uint64(len(f.m.applied)); n != 1 {
				t.Errorf("the machine knows of %d commands, want 1", n)
			}
			f.wantRows(1, "a")
		})
	}
}

// fixture is an open engine.
type fixture struct {
	*testing.T
	ctx context.Context
	m   *machine
	e   engine.Engine
}

func start(t *testing.T, open Open) *fixture {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	f := &fixture{T: t, ctx: ctx, m: &machine{t: t}}
	var err error
	if f.e, err = open(ctx, f.m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.e.Close(ctx) })
	return f
}

// answer is the outcome of a command.
type answer struct {
	result []byte
	err    error
}

func (f *fixture) propose(fn, name string) <-chan answer {
	done := make(chan answer, 1)
	f.e.Propose(engine.Command{Function: fn, Bucket: 1, Args: []byte(name)}, func(result []byte, err error) { done <- answer{result, err} })
	return done
}

func (f *fixture) wait(done <-chan answer) answer {
	f.Helper()
	select {
	case a := <-done:
		return a
	case <-f.ctx.Done():
		f.Fatal("a command has no outcome")
		return answer{}
	}
}

func (f *fixture) must(fn, name string) []byte {
	f.Helper()
	a := f.wait(f.propose(fn, name))
	if a.err != nil {
		f.Fatalf("%s %s: %v", fn, name, a.err)
	}
	return a.result
}

func (f *fixture) scan(from, to string, reverse bool, limit int) (names []string) {
	f.Helper()
	err := f.e.View(f.ctx, func(r engine.Reader) error {
		return r.Scan(rowKey(from), rowKey(to), reverse, func(key, value []byte) bool {
			if string(key) != string(rowKey(string(value))) {
				f.Errorf("the row %q has the value %q", key, value)
			}
			names = append(names, string(value))
			return len(names) < limit
		})
	})
	if err != nil {
		f.Fatal(err)
	}
	return names
}

func (f *fixture) wantRows(count uint64, names ...string) {
	f.Helper()
	var got uint64
	err := f.e.View(f.ctx, func(r engine.Reader) (err error) {
		got, err = readCount(r)
		return err
	})
	if rows := f.scan("", "~", false, 1<<20); err != nil || got != count || !slices.Equal(rows, names) {
		f.Errorf("count %d and %d rows, want %d and %d: %v", got, len(rows), count, len(names), err)
	}
}

func (f *fixture) visible() {
	var names []string
	for i := range 50 {
		names = append(names, fmt.Sprintf("%03d", i))
		if n := binary.BigEndian.Uint64(f.must("add", names[i])); n != uint64(i+1) {
			f.Fatalf("command %d was applied as number %d", i+1, n)
		}
		f.wantRows(uint64(i+1), names...)
	}
	if s := f.e.Status(); s.State != engine.Master || s.Applied < 50 || s.Logged < s.Applied || s.InFlight != 0 || s.InFlightBytes != 0 {
		f.Errorf("status %+v", s)
	}
}

// order proposes without waiting in between, so that commands share batches.
func (f *fixture) order() {
	var names []string
	var all []<-chan answer
	for i := range 2000 {
		names = append(names, fmt.Sprintf("%05d", i))
		all = append(all, f.propose("put", names[i]))
	}
	for _, done := range all {
		if a := f.wait(done); a.err != nil {
			f.Fatal(a.err)
		}
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if !slices.Equal(f.m.applied, names) {
		f.Error("commands of one goroutine were applied in another order")
	}
	if !slices.IsSortedFunc(f.m.times, time.Time.Compare) {
		f.Error("the times of commands run backwards")
	}
}

func (f *fixture) failures() {
	var want []string
	var all []<-chan answer
	for i := range 2000 {
		name, fn := fmt.Sprintf("%05d", i), []string{"put", "refuse", "add"}[i%3]
		if fn != "refuse" {
			want = append(want, name)
		}
		all = append(all, f.propose(fn, name))
	}
	for i, done := range all {
		if a := f.wait(done); i%3 == 1 && a.err != errRefused || i%3 != 1 && a.err != nil {
			f.Fatalf("command %d: %v", i, a.err)
		}
	}
	f.wantRows(666, want...)
}

func (f *fixture) deletions() {
	for _, name := range []string{"a", "b", "c"} {
		f.must("put", name)
	}
	f.must("drop", "b")
	f.must("drop", "never there")
	f.wantRows(0, "a", "c")
	for _, done := range []<-chan answer{f.propose("put", "d"), f.propose("wipe", "e"), f.propose("add", "f")} {
		if a := f.wait(done); a.err != nil {
			f.Fatal(a.err)
		}
	}
	f.wantRows(1, "f")
}

func (f *fixture) views() {
	f.must("add", "a")
	err := f.e.View(f.ctx, func(r engine.Reader) error {
		f.must("add", "b")
		if n, err := readCount(r); n != 1 || err != nil {
			f.Errorf("the view has the count %d: %v", n, err)
		}
		return errRefused
	})
	if err != errRefused {
		f.Errorf("the error of a view's function became %v", err)
	}
	ended, cancel := context.WithCancel(f.ctx)
	cancel()
	if err := f.e.View(ended, func(engine.Reader) error { return nil }); !errors.Is(err, context.Canceled) {
		f.Errorf("a view with a context that has ended: %v", err)
	}
}

func (f *fixture) scans() {
	for _, name := range []string{"b", "a", "d", "c"} {
		f.must("put", name)
	}
	for _, c := range []struct {
		from, to string
		reverse  bool
		limit    int
		want     string
	}{
		{"", "z", false, 9, "abcd"}, {"", "z", true, 9, "dcba"}, {"b", "d", false, 9, "bc"},
		{"b", "d", true, 9, "cb"}, {"", "z", false, 2, "ab"}, {"", "z", true, 1, "d"}, {"x", "z", false, 9, ""},
	} {
		if got := strings.Join(f.scan(c.from, c.to, c.reverse, c.limit), ""); got != c.want {
			f.Errorf("%+v: %q", c, got)
		}
	}
}

func (f *fixture) master() {
	f.must("add", "a")
	if err := errors.Join(f.e.ReadBarrier(f.ctx), f.e.LeaseBarrier(f.ctx)); err != nil {
		f.Error(err)
	}
	told := make(chan engine.Leadership, 10)
	stop := f.e.Watch(func(l engine.Leadership) { told <- l })
	defer stop()
	select {
	case l := <-told:
		if s := f.e.Status(); !l.Here || l.Master != s.Master || l.Master != s.Member || l.Term != s.Term {
			f.Errorf("told of %+v, status %+v", l, s)
		}
	case <-f.ctx.Done():
		f.Error("the master is not told")
	}
}

func (f *fixture) closes() {
	applying, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	f.m.before = func() { once.Do(func() { close(applying) }); <-release }
	flying := []<-chan answer{f.propose("add", "a"), f.propose("add", "b")}
	<-applying
	closed := make(chan error, 1)
	go func() { closed <- f.e.Close(f.ctx) }()
	// A command that comes before the close has begun is in flight, too. One after it is refused at once.
	for refused := false; !refused && f.ctx.Err() == nil; {
		done := f.propose("add", "late")
		time.Sleep(5 * time.Millisecond)
		select {
		case a := <-done:
			if refused = true; !errors.Is(a.err, shard.StoreClosed) {
				f.Errorf("a command after the close: %v", a.err)
			}
		default:
			flying = append(flying, done)
		}
	}
	close(release)
	for _, done := range flying {
		if a := f.wait(done); a.err != nil {
			f.Errorf("a command in flight: %v", a.err)
		}
	}
	if err := <-closed; err != nil {
		f.Error(err)
	}
	if err := f.e.View(f.ctx, func(engine.Reader) error { return nil }); !errors.Is(err, shard.StoreClosed) {
		f.Errorf("a view after the close: %v", err)
	}
	if s := f.e.Status(); s.State != engine.Closed {
		f.Errorf("the state is %v", s.State)
	}
	if err := f.e.Close(f.ctx); err != nil {
		f.Errorf("the second close: %v", err)
	}
}
