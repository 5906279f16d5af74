package grouptest

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

const (
	// detection is the heartbeat timeout of a node with default settings.
	detection = 1500 * time.Millisecond
	// recovery is how soon work must go on after a fault.
	recovery = 5 * time.Second
)

// inMemory is the network of the members in a process that runs a test in virtual time, and otherwise nil.
var inMemory *virtualNet

// inVirtualTime is for tests of timing. They must write little: a log that waits for its next file holds a mutex, and time
// stands still while another goroutine waits for that.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	bubble.Isolated(t, func(t *testing.T) {
		inMemory = newVirtualNet()
		// A bubble must not end before the timers of its goroutines.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// virtualSet is a replica set of members a, b, c, … in memory, with production timers; a begins as its master.
type virtualSet struct {
	t       *testing.T
	net     *virtualNet
	names   []string
	members map[string]*virtualMember
	// intercept sees the single calls between members, and interceptStream the streams.
	intercept       func(from, to string, req, reply any, call func() error) error
	interceptStream func(ctx context.Context, from, to string) error
	brokenOutside   func(name string) int
	wrongClock      func(name string) bool
	// holdEntries is called before each message with entries.
	holdEntries func(to string)

	mu  sync.Mutex
	log strings.Builder
}

type virtualMember struct {
	engine *raftengine.Engine
	tr     *raftrpc.Transport
	server *grpc.Server
}

func newVirtualSet(t *testing.T, n int, changes ...func(*virtualSet)) *virtualSet {
	s := &virtualSet{t: t, net: inMemory, members: map[string]*virtualMember{}}
	for _, change := range changes {
		change(s)
	}
	t.Cleanup(s.stop)
	var all []engine.Member
	for i := range n {
		name := string(rune('a' + i))
		s.names = append(s.names, name)
		s.start(name)
		all = append(all, engine.Member{ID: name, Address: name, Voter: true})
	}
	require.NoError(t, s.members["a"].engine.Bootstrap(t.Context(), all))
	time.Sleep(recovery)
	require.Equal(t, "a", s.master())
	return s
}

func (s *virtualSet) start(name string) {
	tr, err := raftrpc.New(raftrpc.Options{ID: name, ReplicaSet: "set-1", Address: name, HeartbeatTimeout: detection, DialOptions: s.dialOptions(name)})
	require.NoError(s.t, err)
	e, err := raftengine.Open(s.t.Context(), raftengine.Options{
		Memory: true, Machine: list{}, BucketCount: 16, Transport: tr, HeartbeatTimeout: detection, BrokenOutside: s.brokenOutside,
		WrongClock: func() bool { return s.wrongClock != nil && s.wrongClock(name) },
		Logger:     slog.New(slog.NewTextHandler(s, nil)).With("on", name),
	})
	require.NoError(s.t, err)
	server := grpc.NewServer()
	tr.Register(server)
	listener := s.net.listen(name)
	go func() { _ = server.Serve(listener) }() // It ends with Stop.
	s.members[name] = &virtualMember{engine: e, tr: tr, server: server}
}

func (s *virtualSet) dialOptions(from string) []grpc.DialOption {
	single := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		call := func() error { return next(ctx, method, req, reply, cc, opts...) }
		if s.intercept == nil {
			return call()
		}
		return s.intercept(from, calledBy(cc), req, reply, call)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if s.interceptStream != nil {
			if err := s.interceptStream(ctx, from, calledBy(cc)); err != nil {
				return nil, err
			}
		}
		c, err := next(ctx, desc, cc, method, opts...)
		if err != nil || s.holdEntries == nil || !strings.HasSuffix(method, "/AppendEntries") {
			return c, err
		}
		return heldStream{c, func() { s.holdEntries(calledBy(cc)) }}, nil
	}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(s.net.dialer(from)),
		grpc.WithUnaryInterceptor(single), grpc.WithStreamInterceptor(stream),
	}
}

func calledBy(cc *grpc.ClientConn) string { return strings.TrimPrefix(cc.Target(), "passthrough:///") }

// Write takes the log lines of all members.
func (s *virtualSet) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *virtualSet) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

// kill ends a member without a hand-over.
func (s *virtualSet) kill(name string) {
	m := s.members[name]
	delete(s.members, name)
	m.server.Stop()
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = m.engine.Close(ended) // It has no time, which is an error.
}

func (s *virtualSet) stop() {
	if s.t.Failed() {
		s.t.Log(s.logged())
	}
	for name := range s.members {
		s.kill(name)
	}
}

// master returns the master of the latest term, or "".
func (s *virtualSet) master() string {
	for name, m := range s.members {
		if status := m.engine.Status(); status.State == engine.Master && status.Term == s.term() {
			return name
		}
	}
	return ""
}

func (s *virtualSet) term() (term uint64) {
	for _, m := range s.members {
		term = max(term, m.engine.Status().Term)
	}
	return term
}

// add adds a row through a member.
func (s *virtualSet) add(name string) error {
	done := make(chan error, 1)
	s.members[name].engine.Propose(engine.Command{Function: "add", Bucket: 1, Args: []byte("row")}, func(_ []byte, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-time.After(time.Second):
		return errors.New("no answer")
	}
}

// awaitMaster fails unless one of the named members takes a command in time, and returns that one.
func (s *virtualSet) awaitMaster(names ...string) string {
	s.t.Helper()
	began := time.Now()
	for time.Since(began) < recovery {
		if m := s.master(); slices.Contains(names, m) && s.add(m) == nil {
			s.t.Logf("%s is the master after %v", m, time.Since(began))
			return m
		}
		time.Sleep(10 * time.Millisecond)
	}
	s.t.Fatalf("none of %v is the master after %v, but %q", names, recovery, s.master())
	return ""
}
