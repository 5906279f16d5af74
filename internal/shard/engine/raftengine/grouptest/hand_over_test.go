package grouptest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// TestHandOver_commandsAreAnsweredAfterOneThatFailed: the successor stops answering between its last sign
// of life and Raft's request to stand for election.
func TestHandOver_commandsAreAnsweredAfterOneThatFailed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var block atomic.Bool
		began := make(chan struct{}, 16)
		g := newGroupOf(t, 3, func(m *member) {
			m.dial = []grpc.DialOption{grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoker grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				if block.Load() && strings.Contains(method, "TimeoutNow") {
					began <- struct{}{}
					<-ctx.Done()
					return ctx.Err()
				}
				return invoker(ctx, method, req, reply, cc, opts...)
			})}
			m.options = func(o raftengine.Options) raftengine.Options {
				o.HeartbeatTimeout, o.ElectionTimeout = 300*time.Millisecond, 300*time.Millisecond
				return o
			}
		})
		m := g.master()
		block.Store(true)
		over := make(chan error, 1)
		go func() { over <- m.engine.HandOver(testContext(t), "") }()
		<-began
		const commands = 10
		answers := make(chan error, commands)
		for i := range commands {
			m.engine.Propose(engine.Command{Function: "add", Bucket: 1, Args: []byte{'x', byte('0' + i)}}, func(_ []byte, err error) { answers <- err })
		}
		<-over
		for i := range commands {
			select {
			case <-answers: // an error is an answer, too
			case <-testContext(t).Done():
				t.Fatalf("only %d of %d commands were answered", i, commands)
			}
		}
	})
}

// heldStream calls hold before it sends.
type heldStream struct {
	grpc.ClientStream
	hold func()
}

func (s heldStream) SendMsg(m any) error {
	s.hold()
	return s.ClientStream.SendMsg(m)
}

// TestHandOver_toAMemberThatStaysBehindFailsAndCommandsGoOn: the member answers heartbeats, but entries do not
// reach it.
func TestHandOver_toAMemberThatStaysBehindFailsAndCommandsGoOn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var behind atomic.Pointer[member]
		held, release := context.WithCancel(t.Context())
		defer release()
		g := newGroupOf(t, 3, func(m *member) {
			m.dial = []grpc.DialOption{grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				c, err := next(ctx, desc, cc, method, opts...)
				if err != nil || !strings.HasSuffix(method, "/AppendEntries") {
					return c, err
				}
				return heldStream{c, func() {
					if b := behind.Load(); b != nil && strings.HasSuffix(cc.Target(), b.address) {
						<-held.Done()
					}
				}}, nil
			})}
		})
		target := g.replica()
		behind.Store(target)
		want := rows("a", 100)
		for _, name := range want {
			g.add(name)
		}
		over := make(chan error, 1)
		master := g.master()
		go func() { over <- master.engine.HandOver(held, target.id) }()
		select {
		case err := <-over:
			require.ErrorIs(t, err, shard.UnreachableReplica)
		case <-testContext(t).Done():
			t.Fatal("the hand-over does not end")
		}
		g.add("b")

		release()
		g.wantEverywhere(append(want, "b"))
		await.True(t, "the member takes over", func() bool {
			return g.master().engine.HandOver(testContext(t), target.id) == nil && g.master() == target
		})
	})
}
