package storage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

// TestApply_panicOfTheStoragesOwnChangesNothing: such a command is in the log of all members, so it must not
// end them again and again.
func TestApply_panicOfTheStoragesOwnChangesNothing(t *testing.T) {
	ctx := testContext(t)
	s := bootstrapped(t, NewRegistry())
	if err := s.SetBucketState(ctx, 4, shard.Sending, "b"); err != nil {
		t.Fatal(err)
	}
	s.table.mu.Lock()
	s.table.rows = nil // whoever notes a row now panics, with the lock held
	s.table.mu.Unlock()
	if err := s.SetBucketState(ctx, 5, shard.Sending, "b"); !errors.Is(err, shard.FunctionFailed) {
		t.Fatalf("the command that panics: %v", err)
	}
	for b, want := range map[shard.BucketID]shard.State{4: shard.Sending, 5: shard.Active} {
		if state, _ := s.BucketState(b); state != want {
			t.Errorf("bucket %d is %v, want %v", b, state, want)
		}
	}
	if err := s.SetBucketState(ctx, 5, shard.Sending, "b"); err != nil {
		t.Errorf("the next command: %v", err)
	}
}

// TestApply_doesNotDependOnWhatTheMemberWasTold: members that were told different numbers of buckets do
// the same with the same log.
func TestApply_doesNotDependOnWhatTheMemberWasTold(t *testing.T) {
	ctx := testContext(t)
	var logs []string
	for _, told := range []uint32{16, 32} {
		s, err := Open(ctx, Options{Registry: NewRegistry(), BucketCount: told, ReplicaSet: "a", OpenEngine: memoryEngine(told)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close(testContext(t)) })
		var log strings.Builder
		run := func(cmd engine.Command) {
			result, err := wait(ctx, func(done func([]byte, error)) { s.eng.Propose(cmd, done) })
			fmt.Fprintf(&log, "%s: %x %v\n", cmd.Function, result, err)
		}
		run(engine.Command{Function: fnBootstrap, Args: appendRange(nil, 1, 20, shard.Active)})
		for _, b := range []shard.BucketID{0, 20, 21, 33, maxBucketCount + 1} {
			st := step{kind: shard.EventReceive, peer: "b", items: []stepItem{{bucket: b, transfer: 7}}}
			run(engine.Command{Function: fnStep, Args: st.encode()})
			run(engine.Command{Function: fnChunk, Args: chunkArgs(b, 7, 0, []byte{1})})
			if b > 0 {
				run(engine.Command{Function: KVPut, Bucket: b, Args: KVPutArgs(4, []byte("k"), []byte("v"))})
			}
		}
		logs = append(logs, log.String())
	}
	if logs[0] != logs[1] {
		t.Errorf("one member:\n%s\nthe other one:\n%s", logs[0], logs[1])
	}
}

func TestTx_writesNoMoreThanItsLimit(t *testing.T) {
	ctx := testContext(t)
	reg := NewRegistry()
	value := make([]byte, maxValue)
	reg.Register("flood", func(tx *Tx, _ []byte) ([]byte, error) {
		for i := range maxWritten/len(value) + 1 {
			if err := tx.Put(FirstUserSpace, 0, []byte{byte(i)}, value); err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
	s := bootstrapped(t, reg)
	if _, err := s.Write(ctx, 1, "flood", nil); !errors.Is(err, shard.ArgumentsTooLarge) {
		t.Errorf("got %v", err)
	}
	err := s.ViewAny(ctx, 1, func(v *View) error {
		_, found, err := v.Get(FirstUserSpace, []byte{0})
		if found {
			t.Error("a part of it is there")
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func memoryEngine(buckets uint32) func(context.Context, engine.Machine) (engine.Engine, error) {
	return func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
		return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: buckets})
	}
}
