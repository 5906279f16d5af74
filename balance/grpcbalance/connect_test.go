package grpcbalance

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/retry"
)

const leastLoaded = "switchyard_p2c_least_loaded"

func TestReplicas_haveAConnectionEach(t *testing.T) {
	_, addrs := servers(t, 1, nil)
	conn := grpctest.Dial(t, grpctest.Resolver(addrs...), config("switchyard_round_robin", `{"replicas": 3}`))
	allConnected(t, conn, 3)
	used := map[string]bool{}
	await.True(t, "three connections are used", func() bool {
		var p peer.Peer
		if grpctest.Check(t.Context(), conn, "", grpc.Peer(&p)) == nil {
			used[p.LocalAddr.String()] = true
		}
		return len(used) == 3
	})
	if c := stats(t).Connects; c.Total-c.Failed != 3 {
		t.Errorf("connects: %+v", c)
	}
}

func TestProbation_outlastsAnEmptyResolverButNotTheServer(t *testing.T) {
	list, addrs := servers(t, 1, nil)
	r := grpctest.Resolver(addrs...)
	conn := grpctest.Dial(t, r, config(leastLoaded, `{"probation": "1h"}`))
	check(t, conn)
	r.UpdateState(grpctest.State())
	check(t, conn)
	list[0].Stop()
	await.True(t, "the endpoint and its connection are gone", func() bool {
		b := onlyLB()
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.entries) == 0
	})
	_, addrs = servers(t, 1, nil)
	r.UpdateState(grpctest.State(addrs...))
	check(t, conn)
}

func TestResolverError_keepsTheLastSet(t *testing.T) {
	_, addrs := servers(t, 1, nil)
	conn := grpctest.Dial(t, grpctest.Resolver(addrs...), config(leastLoaded, `{}`))
	check(t, conn)
	onlyLB().ResolverError(context.DeadlineExceeded)
	check(t, conn)
}

func onlyLB() *lb {
	process.mu.Lock()
	defer process.mu.Unlock()
	for b := range process.lbs {
		return b
	}
	return nil
}

func TestPick_allocatesNothing(t *testing.T) {
	_, addrs := servers(t, 2, nil)
	allConnected(t, grpctest.Dial(t, grpctest.Resolver(addrs...), config(leastLoaded, `{"replicas": 2, "probation": "1m"}`)), 4)
	p, info := onlyLB().picker, balancer.PickInfo{Ctx: t.Context()}
	if n := testing.AllocsPerRun(10_000, func() {
		r, err := p.Pick(info)
		if err != nil {
			t.Fatal(err)
		}
		r.Done(balancer.DoneInfo{BytesSent: true})
	}); n != 0 {
		t.Errorf("%v allocations per pick", n)
	}
}

func TestConnectLimit_admitsOneForEachThatEndsOrIsSlow(t *testing.T) {
	defer func(l *balance.ConnectLimit) { eagerConnects = l }(eagerConnects)
	for policy, options := range map[string]string{leastLoaded: `{"maxConnects": 2}`, "switchyard_aperture": `{"min": 8}`} {
		bubble.Test(t, func(t *testing.T) {
			eagerConnects = balance.NewConnectLimit(2) // Its channel must belong to the bubble.
			var dials atomic.Int64
			proceed, l := make(chan struct{}), serveInMemory(t)
			conn := grpctest.Dial(t, grpctest.Resolver(strings.Fields("a b c d e f g h")...), config(policy, options),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
					dials.Add(1)
					select {
					case <-proceed:
						return l.DialContext(ctx)
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}))
			expect := func(want int) {
				t.Helper()
				synctest.Wait()
				if got, waiting := int(dials.Load()), stats(t).ConnectsWaiting; got != want || waiting != 8-want {
					t.Fatalf("%s: %d dials and %d waiting, want %d dials", policy, got, waiting, want)
				}
			}
			conn.Connect()
			expect(2)
			proceed <- struct{}{}
			expect(3)
			time.Sleep(balance.SlowConnect)
			expect(5)
		})
	}
}

// serveInMemory starts a server without any services.
func serveInMemory(t *testing.T, options ...grpc.ServerOption) *bufconn.Listener {
	l, s := bufconn.Listen(1<<16), grpc.NewServer(options...)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return l
}

// lossyConn loses what is written while cut is set.
type lossyConn struct {
	net.Conn
	cut *atomic.Bool
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.cut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestPing_replacesASilentConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var cut atomic.Bool
		l := serveInMemory(t)
		conn := grpctest.Dial(t, grpctest.Resolver("a"), config(leastLoaded, `{"ping": {}}`),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				if cut.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				c, err := l.DialContext(ctx)
				return lossyConn{c, &cut}, err
			}))
		conn.Connect()
		time.Sleep(6 * time.Second)
		if s := stats(t); s.Open != 1 || s.Pings.Total == 0 {
			t.Fatalf("a server without a health service: %+v", s)
		}
		cut.Store(true)
		time.Sleep(9 * time.Second)
		if err := grpctest.Check(t.Context(), conn, ""); err == nil || !strings.Contains(err.Error(), "did not answer a ping") || stats(t).Silent != 1 {
			t.Fatalf("%v, %+v", err, stats(t))
		}
		cut.Store(false)
		time.Sleep(time.Minute)
		if s := stats(t); s.Open != 1 || s.MarkedSilent != 1 {
			t.Errorf("after the network is back: %+v", s)
		}
	})
}

func TestAperture_connectsToAnotherServerForARetry(t *testing.T) {
	_, addrs := servers(t, 4, nil)
	conn := grpctest.Dial(t, grpctest.Resolver(addrs...), config("switchyard_aperture", `{}`))
	var avoid []any
	for range 2 {
		a := &retry.Attempt{Avoid: avoid}
		if err := grpctest.Check(retry.WithAttempt(t.Context(), a), conn, ""); err != nil {
			t.Fatal(err)
		}
		avoid = a.AvoidToo(avoid)
	}
	if len(avoid) != 2 {
		t.Error("the retry went to the same server")
	}
}
