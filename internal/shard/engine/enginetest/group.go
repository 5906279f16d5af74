package enginetest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Member is a member of a group that outlives its engines.
type Member struct {
	engine.Member
	// Start opens an engine, and Kill ends it as a crash would.
	Start func(engine.Machine) engine.Engine
	Kill  func()
}

// counter is the model of the machine's count. An input says whether it is an add; an output is the count, or 0 for an add
// that has had no answer.
var counter = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, output any) (bool, any) {
		now, found := state.(uint64), output.(uint64)
		if input.(bool) {
			return found == 0 || found == now+1, now + 1
		}
		return found == now, now
	},
}

// history is what the clients of a group have seen.
type history struct {
	engines []atomic.Pointer[engine.Engine]
	// clock orders calls and returns.
	clock, adds atomic.Int64

	mu           sync.Mutex
	operations   []porcupine.Operation
	acknowledged []string
	refused      []string
}

// RunGroup has clients add and read at all members of a new group, while its masters hand over and are killed. Their history
// must be linearizable, and the rows must be those of the adds that were acknowledged, and of none that was refused.
func RunGroup(t *testing.T, members []Member) {
	h := &history{engines: make([]atomic.Pointer[engine.Engine], len(members))}
	start := func(i int) { h.engines[i].Store(new(members[i].Start(&machine{t: t}))) }
	var all []engine.Member
	for i, m := range members {
		start(i)
		all = append(all, m.Member)
	}
	if err := h.engine(0).Bootstrap(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for id := range 2 * len(members) {
		clients.Go(func() { h.client(ctx, id) })
	}
	for round := range 6 {
		switch i := h.progress(t); round % 2 {
		case 0:
			_ = h.engine(i).HandOver(ctx, "") // It may have lost its place, or the others may still be starting.
		case 1:
			members[i].Kill()
			start(i)
		}
	}
	h.progress(t)
	stop()
	clients.Wait()
	h.judge(t)
}

func (h *history) engine(i int) engine.Engine { return *h.engines[i].Load() }

// progress waits for further adds, and returns the master.
func (h *history) progress(t *testing.T) (master int) {
	goal := h.adds.Load() + 50
	await.True(t, "a master takes adds", func() bool {
		for master = range h.engines {
			if h.engine(master).Status().State == engine.Master {
				return h.adds.Load() >= goal
			}
		}
		return false
	})
	return master
}

// client stays with one member, whether or not that is the master.
func (h *history) client(ctx context.Context, id int) {
	for n := 0; pace.Sleep(ctx, time.Millisecond); n++ {
		e, name := h.engine(id%len(h.engines)), fmt.Sprint(id, "/", n)
		op := porcupine.Operation{ClientId: id, Input: n%2 == 0, Call: h.clock.Add(1)}
		var count uint64
		var err error
		if n%2 == 0 {
			count, err = add(ctx, e, name)
		} else if err = e.ReadBarrier(ctx); err == nil {
			err = e.View(ctx, func(r engine.Reader) (err error) {
				count, err = readCount(r)
				return err
			})
		}
		op.Output, op.Return = count, h.clock.Add(1)
		h.record(op, name, err)
	}
}

func add(ctx context.Context, e engine.Engine, name string) (uint64, error) {
	done := make(chan answer, 1)
	e.Propose(engine.Command{Function: "add", Bucket: 1, Args: []byte(name)}, func(result []byte, err error) { done <- answer{result, err} })
	select {
	case a := <-done:
		if a.err != nil {
			return 0, a.err
		}
		return binary.BigEndian.Uint64(a.result), nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (h *history) record(op porcupine.Operation, name string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch isAdd := op.Input.(bool); {
	case err == nil && isAdd:
		h.acknowledged = append(h.acknowledged, name)
		h.adds.Add(1)
	case err == nil:
	case !isAdd:
		return
	case errors.Is(err, shard.NonMaster), errors.Is(err, shard.MissingMaster), errors.Is(err, shard.Overloaded):
		h.refused = append(h.refused, name)
		return
	default:
		op.Return, op.Metadata = math.MaxInt64, name
	}
	h.operations = append(h.operations, op)
}

func (h *history) judge(t *testing.T) {
	rows := map[string]bool{}
	var count uint64
	await.NoError(t, "a master reads the rows", func() (err error) {
		for i := range h.engines {
			if err = h.engine(i).ReadBarrier(t.Context()); err != nil {
				continue
			}
			return h.engine(i).View(t.Context(), func(r engine.Reader) (err error) {
				count, err = readCount(r)
				return errors.Join(err, r.Scan(rowKey(""), afterAll, false, func(_, name []byte) bool {
					rows[string(name)] = true
					return true
				}))
			})
		}
		return err
	})
	if count != uint64(len(rows)) {
		t.Errorf("%d adds were applied for %d rows", count, len(rows))
	}
	for _, name := range h.acknowledged {
		if !rows[name] {
			t.Errorf("add %s was acknowledged and is lost", name)
		}
	}
	for _, name := range h.refused {
		if rows[name] {
			t.Errorf("add %s was refused and has taken effect", name)
		}
	}
	// The rows tell which of the adds without an answer have taken effect. Trying the others would take the checker long.
	operations := slices.DeleteFunc(h.operations, func(op porcupine.Operation) bool { return op.Metadata != nil && !rows[op.Metadata.(string)] })
	if !porcupine.CheckOperations(counter, operations) {
		t.Errorf("the history of %d operations is not linearizable", len(operations))
	}
}
