package router

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestCall_saysThatTheMajorityIsLostAndDoesNotWait(t *testing.T) {
	t.Parallel()
	nodes, set := newRaft(t, 3)
	r := newRemoteRouter(t, Options{Topology: Static(set), ClusterID: "c"})
	if _, err := r.Call(testContext(t), 3, CallRW, storage.KVPut, putArgs("k", "v")); err != nil {
		t.Fatal(err)
	}
	nodes[1].kill()
	nodes[2].kill()
	forever := context.WithoutCancel(t.Context())
	ctx, cancel := context.WithTimeout(forever, time.Hour)
	defer cancel()
	calls := map[string]func() error{
		"a write": func() error {
			_, err := r.CallIdempotent(ctx, 3, storage.KVPut, putArgs("k", "w"))
			return err
		},
		"a read of the master": func() error {
			_, err := r.Call(ctx, 3, CallMR, storage.KVGet, storage.KVGetArgs([]byte("k")))
			return err
		},
		"an operator's call": func() error {
			return r.OnMaster(ctx, "a", func(ctx context.Context, c v1.StorageServiceClient) error {
				_, err := c.Ref(ctx, &v1.RefRequest{})
				return err
			})
		},
		"a call on all buckets": func() error {
			_, err := r.MapCallRW(ctx, nil, storage.KVPut, putArgs("k", "w"))
			return err
		},
	}
	await.True(t, "the master gives up", func() bool { return r.set("a").masterless(time.Now()) > 0 })
	for name, call := range calls {
		err := call()
		if !errors.Is(err, shard.NoMajority) || reason.Of(err) != reason.NoMajority {
			t.Fatalf("%s: %v", name, err)
		}
		if text := reason.From(err).Message(); !strings.Contains(text, "replica set a ") || !strings.Contains(text, "a2 and a3 do not answer") {
			t.Errorf("%s: %s", name, text)
		}
	}
	// Who is there can still be read.
	if _, err := r.Call(ctx, 3, CallBRE, storage.KVGet, storage.KVGetArgs([]byte("k"))); err != nil {
		t.Errorf("a read of any member: %v", err)
	}
	nodes[1].start()
	await.NoError(t, "a write succeeds again", func() error { return calls["a write"]() })
}

func TestCall_waitsAsLongAsAMajorityCanElectAMaster(t *testing.T) {
	t.Parallel()
	g := newCluster(t, 3, "a")[0]
	r := newRemoteRouter(t, Options{}, g)
	g.lead(nil)
	s := r.set("a")
	await.True(t, "there has been no master for long", func() bool { return s.masterless(time.Now()) > 2*electionTime })
	done := make(chan error, 1)
	go func() {
		_, err := r.Call(testContext(t), 3, CallRW, storage.KVPut, putArgs("k", "w"))
		done <- err
	}()
	await.True(t, "the members were asked", func() bool { s.verdict.mu.Lock(); defer s.verdict.mu.Unlock(); return !s.verdict.at.IsZero() })
	g.lead(g.nodes[1])
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// stillMember is a member that has lost its master or, without info, one that is frozen.
type stillMember struct {
	memberConn
	v1.StorageServiceClient
	info *v1.StorageInfoResponse
}

func (m stillMember) admin(ctx context.Context, call func(context.Context, v1.StorageServiceClient) error) error {
	return call(ctx, m)
}

func (m stillMember) StorageInfo(ctx context.Context, _ *v1.StorageInfoRequest, _ ...grpc.CallOption) (*v1.StorageInfoResponse, error) {
	if m.info == nil {
		<-ctx.Done()
	}
	return m.info, ctx.Err()
}

func TestMajority_frozenMembersAreMissedBeforeTheirStreamsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		info := &v1.StorageInfoResponse{Master: "1"}
		var members []*member
		for id, conn := range map[string]stillMember{"1": {}, "2": {}, "3": {info: info}} {
			info.Members = append(info.Members, &v1.StorageMember{Id: id, Voter: true})
			members = append(members, &member{Member: Member{ID: id}, conn: conn, up: true, heard: time.Now()})
		}
		s := &replicaSet{name: "a"}
		s.members.Store(&members)
		s.master.Store(s.member("1"))
		time.Sleep(quietTime)
		if err := s.noMajority(1); err != nil {
			t.Errorf("while the third member still hears the master: %v", err)
		}
		info.Master = ""
		time.Sleep(2 * majorityCheckAge)
		wantError(t, s.noMajority(1), shard.NoMajority)
		s.member("1").setUp(true, nil)
		if err := s.noMajority(1); err != nil {
			t.Errorf("after the master is back: %v", err)
		}
	})
}

func TestCall_ofAPatientRouterWaitsForARestart(t *testing.T) {
	t.Parallel()
	nodes, set := newRaft(t, 1)
	r := newRemoteRouter(t, Options{Topology: Static(set), ClusterID: "c", Patient: true})
	ctx := testContext(t)
	if _, err := r.Call(ctx, 3, CallRW, storage.KVPut, putArgs("k", "v")); err != nil {
		t.Fatal(err)
	}
	nodes[0].kill()
	await.True(t, "the majority is known to be lost", func() bool { return r.CheckMajority(3) != nil })
	calls := []func(context.Context) error{
		func(ctx context.Context) error {
			_, err := r.Call(ctx, 3, CallRW, storage.KVPut, putArgs("k", "w"))
			return err
		},
		func(ctx context.Context) error {
			_, err := r.Call(ctx, 3, CallBRE, storage.KVGet, storage.KVGetArgs([]byte("k")))
			return err
		},
		func(ctx context.Context) error {
			_, err := r.MapCallRW(ctx, nil, storage.KVPut, putArgs("k", "w"))
			return err
		},
		func(ctx context.Context) error {
			_, err := r.Ref(ctx, 3, "ref", time.Minute, false)
			return err
		},
	}
	done := make(chan error, len(calls))
	for i, call := range calls {
		go func() { done <- call(ctx) }()
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		if err := call(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("call %d ended before its time had run out: %v", i, err)
		}
		cancel()
	}
	nodes[0].start()
	for range calls {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
