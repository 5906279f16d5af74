package storage

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// trio is the engine of master n1, and its link to n2 and n3.
type trio struct {
	engine.Engine
	Link
	programs sync.Map // the functions of each member; one without any is frozen
}

func (*trio) Status() engine.Status {
	return engine.Status{State: engine.Master, Member: "n1", Members: []engine.Member{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}}
}

func (*trio) Propose(_ engine.Command, done func([]byte, error)) { go done(nil, nil) }

func (g *trio) OnMember(ctx context.Context, _, id string, fn func(context.Context, v1.StorageServiceClient) error) error {
	if names, _ := g.programs.Load(id); names != "" {
		return fn(ctx, trioPeer{names: strings.Fields(names.(string))})
	}
	<-ctx.Done()
	return ctx.Err()
}

type trioPeer struct {
	v1.StorageServiceClient
	names []string
}

func (p trioPeer) StorageInfo(context.Context, *v1.StorageInfoRequest, ...grpc.CallOption) (*v1.StorageInfoResponse, error) {
	return &v1.StorageInfoResponse{Functions: p.names}, nil
}

func TestWrite_refusesFunctionsThatOtherMembersLack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, g, ctx := NewRegistry(), new(trio), t.Context()
		r.MarkInternal()
		r.Register("pay", func(*Tx, []byte) ([]byte, error) { return nil, nil })
		r.RegisterSet("payAll", func([]*Tx, []byte) ([]byte, error) { return nil, nil })
		s := &Storage{opts: Options{Registry: r, BucketCount: 1, Link: g}, eng: g, table: newBucketTable(1)}
		s.loadFunctions()
		s.observe(ctx)
		t.Cleanup(s.observers.Wait)
		const old, current, down = "other", "pay payAll", ""
		for i, step := range []struct {
			n2, n3 string
			want   error
			says   string
		}{
			{down, down, shard.MasterNotSynced, "nothing was done"},
			{current, down, nil, ""},
			{old, old, shard.FunctionNotFound, "on n2, n3;"},
			{down, down, shard.FunctionNotFound, "nothing was done"},
			{current, old, shard.FunctionNotFound, "on n3;"},
			{current, down, nil, ""},
			{current, current, nil, ""},
			{down, down, nil, ""},
		} {
			g.programs.Store("n2", step.n2)
			g.programs.Store("n3", step.n3)
			time.Sleep(2 * askFunctionsTime)
			synctest.Wait()
			_, plain := s.Write(ctx, 1, "pay", nil)
			fn, args := Envelope{Function: "pay", RequestID: "r"}.Encode()
			_, wrapped := s.Write(ctx, 1, fn, args)
			for _, err := range []error{plain, wrapped, s.WriteSet(ctx, &Map{Function: "payAll", Count: 1}, nil)} {
				if !errors.Is(err, step.want) || err != nil && !strings.Contains(err.Error(), step.says) {
					t.Errorf("step %d: got %v, want %v with %q", i, err, step.want, step.says)
				}
			}
			if _, err := s.Write(ctx, 1, KVPut, nil); err != nil {
				t.Errorf("step %d: a built-in function: %v", i, err)
			}
		}
	})
}

func (*trio) NoRoom() bool { return false }

func (*trio) Shortage() uint64 { return 0 }
