package raftengine

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// TestMachine_faultEndsTheEngine: a command that this version does not know must not be
// passed over.
func TestMachine_faultEndsTheEngine(t *testing.T) {
	fatal := make(fatalRecorder, 1)
	o := Options{Dir: t.TempDir(), OnFatal: func(err error) { fatal <- err }}
	e := mustOpen(t, o)
	mustCall(t, e, "add", "a")
	if _, err := call(t, e, "unknown", "x"); !errors.Is(err, shard.StoreFailed) {
		t.Error(err)
	}
	fatal.wait(t)
	wantFailed(t, e, "no function unknown")
	_ = e.Close(testContext(t))
	o.Machine = &book{}
	e, err := Open(testContext(t), o)
	if err == nil {
		_ = e.Close(testContext(t))
		t.Fatal("the command that cannot be applied was passed over at the restart")
	}
	wantCode(t, err, shard.StoreFailed)
	<-fatal
}

// careless is a machine that makes results out of errors.
type careless struct{ book }

// farRow is in another block of its table than what an engine reads when it opens.
const farRow = "~"

func (c *careless) Apply(tx engine.Tx, cmd *engine.Command) ([]byte, error) {
	switch cmd.Function {
	case "get":
		_, _, err := tx.Get(rowKey(farRow))
		return nil, err
	case "get and go on":
		_, found, _ := tx.Get(rowKey(farRow))
		return fmt.Appendf(nil, "found: %v", found), nil
	case "scan and go on":
		rows := 0
		_ = tx.Scan(rowKey(""), rowKey("~~"), false, func(_, _ []byte) bool { rows++; return true })
		return fmt.Appendf(nil, "%d rows", rows), nil
	case "get and refuse":
		if _, _, err := tx.Get(rowKey(farRow)); err != nil {
			return nil, errRefused
		}
		return nil, nil
	}
	return c.book.Apply(tx, cmd)
}

// TestRows_readErrorInACommandEndsTheEngine: what one member cannot read now others can, so it must not
// count as what the command does, whatever the machine makes of it.
func TestRows_readErrorInACommandEndsTheEngine(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.EMFILE} {
		for _, fn := range []string{"get", "get and go on", "scan and go on", "get and refuse"} {
			t.Run(fmt.Sprintf("%s, %v", fn, cause), func(t *testing.T) {
				var on atomic.Bool
				mem := vfs.NewMem()
				faulty := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if on.Load() && strings.HasSuffix(op.Path, ".sst") && (op.Kind == errorfs.OpFileReadAt || op.Kind == errorfs.OpOpen) {
						return &os.PathError{Op: "read", Path: op.Path, Err: cause}
					}
					return nil
				}))
				o := Options{Dir: t.TempDir(), fs: faulty, Machine: &careless{}}
				e := mustOpen(t, o)
				for i := range 50 {
					mustCall(t, e, "add", fmt.Sprintf("%02d%s", i, strings.Repeat("x", 1000)))
				}
				mustCall(t, e, "add", farRow)
				mustClose(t, e) // the rows are in a table, and not in memory
				fatal := make(fatalRecorder, 1)
				o.OnFatal = func(err error) { fatal <- err }
				e = mustOpen(t, o)
				on.Store(true)
				result, err := call(t, e, fn, "b")
				if wantCode(t, err, shard.StoreFailed); err == nil {
					t.Fatalf("the result is %q", result)
				}
				if err := fatal.wait(t); !errors.Is(err, cause) {
					t.Errorf("OnFatal: %v", err)
				}
				wantFailed(t, e, cause.Error())
				_ = e.Close(testContext(t))

				on.Store(false)
				e = mustOpen(t, o)
				if n, _ := contents(t, e); n != 51 {
					t.Errorf("count %d after the restart, want 51", n)
				}
			})
		}
	}
}

// brokenTable panics where Pebble would read.
type brokenTable struct{ pebble.Reader }

func (brokenTable) Get([]byte) ([]byte, io.Closer, error) { panic("this member's own") }

// TestRows_panicOfTheEngineInACommandEndsIt: a machine that survives panics must not take it for the
// command's.
func TestRows_panicOfTheEngineInACommandEndsIt(t *testing.T) {
	fatal := make(fatalRecorder, 1)
	machine := &surviving{}
	e := mustOpen(t, Options{Memory: true, Machine: machine, OnFatal: func(err error) { fatal <- err }})
	if _, err := call(t, e, "panic", "x"); err == nil || errors.Is(err, shard.StoreFailed) {
		t.Fatalf("a panic of the machine itself: %v", err)
	}
	mustCall(t, e, "add", "a")
	machine.hook = func(*engine.Command) { e.fsm.tx.SetSource(brokenTable{e.fsm.db}) }
	_, err := call(t, e, "add", "b")
	wantCode(t, err, shard.StoreFailed)
	fatal.wait(t)
	wantFailed(t, e, "this member's own")
}

// surviving is a machine that makes errors out of panics.
type surviving struct{ book }

func (s *surviving) Apply(tx engine.Tx, cmd *engine.Command) (_ []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	if cmd.Function == "panic" {
		_ = tx.Scan(nil, rowKey("~"), false, func(_, _ []byte) bool { panic("the machine's own") })
	}
	return s.book.Apply(tx, cmd)
}
