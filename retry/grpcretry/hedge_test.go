package grpcretry

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	_ "github.com/switchyard-dev/switchyard/balance/grpcbalance"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/retry"
)

// slowOnce makes every n-th call of a server slow.
func slowOnce(n int64, d time.Duration) grpctest.Handler {
	var calls atomic.Int64
	return func(ctx context.Context, _ string) error {
		if calls.Add(1)%n == 0 {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
		}
		return nil
	}
}

func hedging(extra float64) Method {
	return Method{Idempotent: true, Hedge: &retry.HedgeConfig{MaxExtraLoad: extra, MinDelay: 2 * time.Millisecond, MinSamples: 20}}
}

func TestHedge_aSlowAnswerIsOvertaken(t *testing.T) {
	slow, fast := start(t, slowOnce(40, time.Second)), start(t, nil)
	client, rec := newClient(t, hedging(0.1), nil)
	conn := dial(t, client, slow, fast)
	for range 60 {
		if err := grpctest.Check(t.Context(), conn, ""); err != nil {
			t.Fatal(err)
		}
	}
	if d := client.BackupDelay(checkMethod); d < 2*time.Millisecond || d > time.Second {
		t.Fatalf("backup delay %v after 60 quick answers", d)
	}
	for range 200 {
		var header, trailer metadata.MD
		if err := grpctest.Check(t.Context(), conn, "", grpc.Header(&header), grpc.Trailer(&trailer)); err != nil {
			t.Fatal(err)
		}
		if len(header["content-type"]) == 0 {
			t.Fatal("no header of the answer that counts")
		}
	}
	sent, won := rec.count(retry.CountHedges), rec.count(retry.CountHedgesWon)
	if sent == 0 || won == 0 || won > sent {
		t.Errorf("%d backups sent, %d won", sent, won)
	}
}

// callWith makes a call whose attempts are calls of invoke.
func callWith(t *testing.T, client *Client, req *healthpb.HealthCheckRequest, invoke func(context.Context, *healthpb.HealthCheckRequest) error) error {
	return client.Unary(t.Context(), checkMethod, req, &healthpb.HealthCheckResponse{}, nil,
		func(ctx context.Context, _ string, req, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
			return invoke(ctx, req.(*healthpb.HealthCheckRequest))
		})
}

// readyToHedge returns a client that has seen enough quick answers to send backups. In virtual time, an original attempt always
// begins before its backup, however busy the machine is.
func readyToHedge(t *testing.T) (*Client, *recorder) {
	t.Helper()
	client, rec := newClient(t, hedging(0.9), nil)
	began := time.Now()
	client.clock = func() time.Duration { return time.Since(began) } // The system's clock starts outside virtual time.
	for range 60 {
		err := callWith(t, client, &healthpb.HealthCheckRequest{}, func(context.Context, *healthpb.HealthCheckRequest) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
	}
	return client, rec
}

func TestHedge_theFirstSuccessCounts(t *testing.T) {
	type answer struct {
		after time.Duration
		code  codes.Code
	}
	const early, late = time.Second, 2 * time.Second
	for name, c := range map[string]struct {
		original, backup answer
		want             answer
		won              int
	}{
		"the backup wins":                 {answer{late, codes.OK}, answer{early, codes.OK}, answer{early, codes.OK}, 1},
		"the original wins":               {answer{early, codes.OK}, answer{late, codes.OK}, answer{early, codes.OK}, 0},
		"the backup fails, then original": {answer{late, codes.OK}, answer{early, codes.Internal}, answer{late, codes.OK}, 0},
		"the original fails, then backup": {answer{early, codes.Internal}, answer{late, codes.OK}, answer{late, codes.OK}, 1},
		"both fail":                       {answer{early, codes.Internal}, answer{late, codes.NotFound}, answer{late, codes.Internal}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.WithEmptyPools(t, func(t *testing.T) {
				client, rec := readyToHedge(t)
				answers := make(chan answer, 2)
				answers <- c.original
				answers <- c.backup
				began := time.Now()
				err := callWith(t, client, &healthpb.HealthCheckRequest{}, func(ctx context.Context, _ *healthpb.HealthCheckRequest) error {
					a := <-answers
					select {
					case <-time.After(time.Until(began.Add(a.after))):
						return status.Error(a.code, "")
					case <-ctx.Done():
						return status.FromContextError(ctx.Err()).Err()
					}
				})
				if got := (answer{time.Since(began), status.Code(err)}); got != c.want {
					t.Errorf("%v after %v, want %v after %v", got.code, got.after, c.want.code, c.want.after)
				}
				if sent, won := rec.count(retry.CountHedges), rec.count(retry.CountHedgesWon); sent != 1 || won != c.won {
					t.Errorf("%d sent, %d won, want 1, %d", sent, won, c.won)
				}
			})
		})
	}
}

func TestHedge_theExtraLoadIsLimited(t *testing.T) {
	// Half of the answers take 40 ms, so backups are due all the time.
	s := start(t, slowOnce(2, 40*time.Millisecond))
	m := hedging(0.05)
	m.Hedge.MaxExtraLoad = 0.05
	client, rec := newClient(t, m, nil)
	conn := dial(t, client, s)
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			for range 20 {
				_ = grpctest.Check(context.Background(), conn, "")
			}
		})
	}
	wg.Wait()
	if sent := rec.count(retry.CountHedges); sent > 20 {
		t.Errorf("%d backups for 400 requests, want at most 20", sent)
	}
}

// A backup starts in the moment in which the first attempt succeeds.
func TestHedge_theRequestIsTheCallersOnceTheCallHasReturned(t *testing.T) {
	bubble.WithEmptyPools(t, func(t *testing.T) {
		client, _ := readyToHedge(t)
		var n atomic.Int32
		backup, changed, sent := make(chan struct{}), make(chan struct{}), make(chan string, 1)
		req := &healthpb.HealthCheckRequest{Service: "old"}
		err := callWith(t, client, req, func(_ context.Context, req *healthpb.HealthCheckRequest) error {
			if n.Add(1) == 1 {
				<-backup
				return nil
			}
			close(backup)
			<-changed
			sent <- req.Service
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		req.Service = "new"
		close(changed)
		if got := <-sent; got != "old" {
			t.Errorf("the backup sends %q", got)
		}
	})
}
